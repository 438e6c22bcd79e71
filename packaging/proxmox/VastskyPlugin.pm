# The storage type "vastsky" of Proxmox VE 9. The disk STORAGE:NAME is the volume STORAGE-NAME.
package PVE::Storage::Custom::VastskyPlugin;

use v5.36;

use Fcntl qw(O_EXCL O_RDONLY O_WRONLY SEEK_SET);
use IO::Handle;
use JSON qw(decode_json);
use List::Util qw(max min);
use PVE::Tools;

use base qw(PVE::Storage::Plugin);

my $QUERY_S = 5; # pvestatd polls all storages in turn, every 10 s
my $CHANGE_S = 50; # the storage lock expires after 60 s
my $JOB_S = 600;
my @DRIVER = qw(/usr/bin/python3 -I -m vastskyd.drivers.proxmox);
my $DISK = qr/(vm|base)-([0-9]+)-[A-Za-z0-9._-]+/;
my $INCOMPLETE = 'vastsky/incomplete-import'; # the label that `volume import` uses
my $BLOCK_BYTES = 256 << 10;
my $FIRST_BYTES = 1 << 20;

push @PVE::Storage::Plugin::SHARED_STORAGE, 'vastsky';

my sub run ($limit_s, @command) {
    my ($output, @errors) = ('');
    eval {
        PVE::Tools::run_command(
            \@command,
            timeout => $limit_s,
            outfunc => sub ($line, @) { $output .= $line },
            errfunc => sub ($line, @) { push @errors, $line },
        );
    };
    die 'vastsky: ' . (join('; ', @errors) || $@ =~ s/\n\z//r) . "\n" if $@;
    return ($output =~ /\A(.*)\z/s)[0]; # Proxmox's daemons run in taint mode
}

my sub ctl ($limit_s, @arguments) {
    return decode_json(run($limit_s, 'vastskyctl', @arguments, '--json'));
}

my sub attachment (@arguments) {
    run($JOB_S, @DRIVER, @arguments);
    return 1;
}

my sub volume ($storeid, $volname, $snapshot = undef) {
    my (undef, $name) = __PACKAGE__->parse_volname($volname);
    return "$storeid-$name" unless $snapshot;
    # Proxmox's internal snapshots begin with an underscore, and none begins with a digit.
    return "$storeid-$name\@" . $snapshot =~ s/\A_/0_/r;
}

my sub view ($storeid, $volname) {
    my $name = volume($storeid, $volname);
    my $found = ctl($QUERY_S, qw(volume list), "--label=proxmox=$storeid", "--match=$name");
    my ($view) = grep { $_->{name} eq $name } $found->{volumes}->@*;
    return $view;
}

my sub snapshots ($view) {
    return map { $_->{name} } $view ? $view->{snapshots}->@* : ();
}

# A command that was cancelled or has timed out may have had its effect. Proxmox assumes none.
my sub create ($undo, @command) {
    return if eval { ctl(@command); 1 };
    my $error = $@;
    eval { $undo->(); 1 } or warn $@;
    die $error;
}

# The manager would refuse only the last step, after the disk has lost its snapshots or its guest.
my sub check_unprotected ($view) {
    return unless $view->{protected};
    die "volume $view->{name} is protected: run `vastskyctl volume set $view->{name} --no-protect`\n";
}

my sub settings ($scfg, @names) {
    return map { "--$_=" . $scfg->{"vastsky-$_"} } grep { $scfg->{"vastsky-$_"} } @names;
}

# Proxmox warns about any version but its own.
sub api { return min(PVE::Storage::APIVER(), 15) }

sub type { return 'vastsky' }

sub plugindata {
    return {
        content => [{ images => 1, rootdir => 1 }, { images => 1 }],
        format => [{ raw => 1 }, 'raw'],
        'sensitive-properties' => {},
    };
}

# All plugins share one namespace, and a duplicate stops pvesm.
sub properties {
    return {
        'vastsky-copies' =>
            { description => 'Number of replicas.', type => 'integer', minimum => 1, maximum => 5 },
        'vastsky-class' =>
            { description => 'Disk class.', type => 'string', pattern => '[a-z0-9][a-z0-9-]{0,31}' },
        'vastsky-cache' =>
            { description => 'Cache mode.', type => 'string', enum => [qw(write-through write-back)] },
    };
}

sub options {
    my @names = (keys properties()->%*, qw(nodes disable content bwlimit shared));
    return { map { $_ => { optional => 1 } } @names };
}

sub on_add_hook ($class, $storeid, $scfg, @) {
    my $lvm = eval { run($QUERY_S, qw(lvmconfig devices)) } // '';
    warn "LVM may activate the contents of guests' disks: set global_filter on each node,"
        . " as in /usr/share/doc/vastskyd/guide/virtual-machines.md\n"
        if $lvm !~ /vastsky-guest|use_devicesfile=1/;
    my $nodes = eval { ctl($QUERY_S, qw(node list))->{nodes} } or warn $@;
    warn "no disk of this storage can be used on $_->{id}, whose kernel mishandles misaligned direct"
        . " I/O: see /usr/share/doc/vastskyd/guide/virtual-machines.md\n"
        for grep { $_->{kernel_fault} } ($nodes // [])->@*;
    return;
}

sub activate_storage { return 1 }

sub get_identity { return ctl($QUERY_S, 'status')->{cluster} }

sub status ($class, $storeid, $scfg, @) {
    my $status = ctl($QUERY_S, 'status');
    my $copies = $scfg->{'vastsky-copies'} || $status->{default_copies};
    return ((map { int($status->{"${_}_bytes"} / $copies) } qw(capacity free used)), 1);
}

sub parse_volname ($class, $volname) {
    my ($name, $kind, $vmid) = $volname =~ /\A($DISK)\z/
        or die "invalid disk name '$volname': use vm-ID-NAME\n";
    return ('images', $name, $vmid, undef, undef, $kind eq 'base', 'raw');
}

sub path ($class, $scfg, $volname, $storeid, $snapshot = undef, @) {
    my $path = '/dev/vastsky/' . volume($storeid, $volname, $snapshot);
    return wantarray ? ($path, ($class->parse_volname($volname))[2, 0]) : $path;
}

sub list_images ($class, $storeid, $scfg, $vmid = undef, $vollist = undef, @) {
    my @images;
    my %is_wanted = map { $_ => 1 } ($vollist // [])->@*;
    my $found = decode_json(run($QUERY_S, @DRIVER, 'list', "--label=proxmox=$storeid"));
    for my $view ($found->{volumes}->@*) {
        my ($name, undef, $owner) = $view->{name} =~ /\A\Q$storeid\E-($DISK)\z/ or next;
        my $volid = "$storeid:$name";
        next if $vollist ? !$is_wanted{$volid} : defined $vmid && $owner ne $vmid;
        push @images, { volid => $volid, vmid => $owner, format => 'raw', size => $view->{size_bytes} };
    }
    return \@images;
}

sub volume_size_info ($class, $scfg, $storeid, $volname, @) {
    my $view = view($storeid, $volname) or die "disk '$storeid:$volname' does not exist\n";
    my $size = $view->{size_bytes};
    return wantarray ? ($size, 'raw', min($size, $view->{space_used_bytes}), undef) : $size;
}

my sub allocate ($class, $storeid, $scfg, $vmid, $name, $kib, @options) {
    die "disk '$storeid:$name' exists already\n" if $name && view($storeid, $name);
    $name ||= $class->find_free_diskname($storeid, $scfg, $vmid);
    push @options, qw(--for-guest --shared --thin), settings($scfg, qw(copies class cache));
    # Proxmox deletes these disks in normal operation, and they need no backup.
    push @options, '--label=no-policy' if $name =~ /\Avm-\d+-(?:cloudinit\z|state-|fleece-)/;
    my @command = (qw(volume create), volume($storeid, $name), "${kib}K", "--label=proxmox=$storeid");
    create(sub { $class->free_image($storeid, $scfg, $name) }, $CHANGE_S, @command, @options);
    return $name;
}

sub alloc_image ($class, $storeid, $scfg, $vmid, $format, $name, $kib, @) {
    die "unsupported format '$format': use raw\n" if $format ne 'raw';
    die "invalid disk name '$name': use vm-$vmid-NAME\n" if $name && $name !~ /\Avm-$vmid-/;
    return allocate($class, $storeid, $scfg, $vmid, $name, $kib);
}

sub free_image ($class, $storeid, $scfg, $volname, @) {
    my $view = view($storeid, $volname) or return;
    check_unprotected($view);
    attachment('vacate', $view->{name});
    # Proxmox forgets the disk even if this fails, so clones must not prevent it. Snapshots would
    # keep the volume for ever.
    my @snapshots = map { "$view->{name}\@$_" } snapshots($view);
    ctl($CHANGE_S, qw(snapshot delete --yes --if-exists), @snapshots) if @snapshots;
    ctl($CHANGE_S, qw(volume delete --yes --no-wait --when-unused), $view->{name});
    return;
}

# The clone becomes independent, so its name does not refer to the template.
sub clone_image ($class, $scfg, $storeid, $volname, $vmid, $snapshot = undef, @) {
    my $name = $class->find_free_diskname($storeid, $scfg, $vmid);
    my @volumes = (volume($storeid, $volname, $snapshot), volume($storeid, $name));
    my @command = (qw(volume clone), @volumes, "--label=proxmox=$storeid");
    create(sub { $class->free_image($storeid, $scfg, $name) }, $CHANGE_S, @command);
    return $name;
}

sub rename_volume ($class, $scfg, $storeid, $volname, $vmid, $name = undef, @) {
    $name ||= $class->find_free_diskname($storeid, $scfg, $vmid);
    ctl($CHANGE_S, qw(volume rename), volume($storeid, $volname), volume($storeid, $name));
    return "$storeid:$name";
}

sub create_base ($class, $storeid, $scfg, $volname, @) {
    (my $name = $volname) =~ s/\Avm-/base-/ or die "'$volname' is a template already\n";
    $class->rename_volume($scfg, $storeid, $volname, undef, $name);
    return $name;
}

sub activate_volume ($class, $storeid, $scfg, $volname, $snapshot = undef, @) {
    my $view = eval { view($storeid, $volname) }; # an active disk is usable without the manager
    die "the import of disk '$storeid:$volname' is incomplete: free it, and import it again\n"
        if $view && grep { $_ eq $INCOMPLETE } $view->{labels}->@*;
    my $is_read_only = $snapshot || $volname =~ /\Abase-/;
    my $operation = $is_read_only ? 'share' : $ENV{PVE_MIGRATED_FROM} ? 'migrate' : 'claim';
    return attachment($operation, split /@/, volume($storeid, $volname, $snapshot));
}

sub deactivate_volume ($class, $storeid, $scfg, $volname, $snapshot = undef, @) {
    my $operation = $volname =~ /\Abase-/ ? 'unshare' : 'release';
    return attachment($operation, split /@/, volume($storeid, $volname, $snapshot));
}

sub volume_resize ($class, $scfg, $storeid, $volname, $bytes, $running = 0, $snapshot = undef, @) {
    die "a snapshot cannot be resized\n" if $snapshot;
    ctl($JOB_S, qw(volume grow), volume($storeid, $volname), "${bytes}B");
    return 1;
}

sub volume_snapshot ($class, $scfg, $storeid, $volname, $snapshot, @) {
    my $name = volume($storeid, $volname, $snapshot);
    if (grep { $name =~ /\@\Q$_\E\z/ } snapshots(scalar view($storeid, $volname))) {
        # Proxmox reserves this name for backups, and does not know what a killed one has left.
        die "snapshot $name exists already: use another name, or `vastskyctl snapshot delete $name`\n"
            if $snapshot ne 'vzdump';
        $class->volume_snapshot_delete($scfg, $storeid, $volname, $snapshot);
    }
    my $undo = sub { ctl($CHANGE_S, qw(snapshot delete --yes --if-exists), $name) };
    create($undo, $JOB_S, qw(snapshot create), $name);
    return;
}

# A container's file systems are mounted in its own namespace, where vastskyd does not freeze them.
sub volume_snapshot_needs_fsfreeze { return 1 }

sub volume_snapshot_delete ($class, $scfg, $storeid, $volname, $snapshot, @) {
    $class->deactivate_volume($storeid, $scfg, $volname, $snapshot);
    ctl($CHANGE_S, qw(snapshot delete --yes --if-exists), volume($storeid, $volname, $snapshot));
    return;
}

sub volume_snapshot_rollback ($class, $scfg, $storeid, $volname, $snapshot, @) {
    my $old = view($storeid, $volname) or die "disk '$storeid:$volname' does not exist\n";
    check_unprotected($old);
    attachment('vacate', $old->{name});
    my $new = ctl($CHANGE_S, qw(snapshot rollback --yes), volume($storeid, $volname, $snapshot));
    # Proxmox does not know the snapshot of the previous contents, and would never delete it.
    my %existed = map { $_ => 1 } snapshots($old);
    for my $name (grep { /\Abefore-/ && !$existed{$_} } snapshots($new)) {
        ctl($CHANGE_S, qw(snapshot delete --yes), "$old->{name}\@$name");
    }
    return;
}

my sub read_exactly ($fh, $length) {
    my $data = '';
    while (length $data < $length) {
        my $count = sysread($fh, $data, $length - length $data, length $data);
        next if !defined $count && $!{EINTR};
        $count or die 'cannot read the disk: ' . (defined $count ? 'it is truncated' : $!) . "\n";
    }
    return $data;
}

my sub write_all ($fh, $data) {
    while (length $data) {
        my $count = syswrite($fh, $data) // ($!{EINTR} ? 0 : die "cannot write the disk: $!\n");
        substr($data, 0, $count, '');
    }
}

# Like `volume import`, this skips zeros, and writes the first MiB last.
my sub receive ($fh, $path, $size) {
    sysopen(my $disk, $path, O_WRONLY | O_EXCL) or die "cannot open $path: $!\n";
    my sub put ($offset, $data) {
        return if $data eq "\0" x length $data;
        sysseek($disk, $offset, SEEK_SET) or die "cannot seek in $path: $!\n";
        write_all($disk, $data);
    }
    my $first = read_exactly($fh, min($size, $FIRST_BYTES));
    for (my $offset = $FIRST_BYTES; $offset < $size; $offset += $BLOCK_BYTES) {
        put($offset, read_exactly($fh, min($BLOCK_BYTES, $size - $offset)));
    }
    $disk->sync or die "cannot write $path: $!\n";
    put(0, $first);
    $disk->sync && close $disk or die "cannot write $path: $!\n";
}

sub volume_import_formats ($class, $scfg, $storeid, $volname, $snapshot, $base, $with_snapshots, @) {
    return $with_snapshots || defined $base ? () : 'raw+size';
}

sub volume_export_formats ($class, @arguments) { return $class->volume_import_formats(@arguments) }

my sub check_format ($format, $base, $with_snapshots) {
    die "only the format raw+size is supported, without snapshots or a base\n"
        if $format ne 'raw+size' || defined $base || $with_snapshots;
}

sub volume_import (
    $class, $scfg, $storeid, $fh, $volname, $format,
    $snapshot = undef, $base = undef, $with_snapshots = 0, $may_rename = 0, @
) {
    check_format($format, $base, $with_snapshots);
    my (undef, $name, $vmid) = $class->parse_volname($volname);
    my ($size) = unpack('Q<', read_exactly($fh, 8)) =~ /([0-9]+)/;
    $name = $class->cluster_lock_storage($storeid, $scfg->{shared}, undef, sub {
        my $wanted = $may_rename && view($storeid, $name) ? undef : $name;
        my $kib = max(64, ($size + 1023) >> 10);
        return allocate($class, $storeid, $scfg, $vmid, $wanted, $kib, "--label=$INCOMPLETE");
    });
    my $volume = volume($storeid, $name);
    return "$storeid:$name" if eval {
        attachment('claim', $volume);
        receive($fh, scalar $class->path($scfg, $name, $storeid), $size);
        attachment('release', $volume);
        ctl($CHANGE_S, qw(volume set), $volume, "--remove-label=$INCOMPLETE");
    };
    my $error = $@;
    eval {
        ctl($CHANGE_S, qw(volume set --no-protect), $volume) if view($storeid, $name)->{protected};
        $class->free_image($storeid, $scfg, $name);
        1;
    } or warn $@;
    die $error;
}

# The disk may be in use, so it is read from a temporary snapshot.
sub volume_export (
    $class, $scfg, $storeid, $fh, $volname, $format,
    $given = undef, $base = undef, $with_snapshots = 0, @
) {
    check_format($format, $base, $with_snapshots);
    my $snapshot = $given // sprintf('export-%08x', rand 2**32);
    my ($device, $path) = map { scalar $class->path($scfg, $volname, $storeid, $_) } undef, $snapshot;
    my @undo;
    unshift @undo, sub { $class->deactivate_volume($storeid, $scfg, $volname) } unless -e $device;
    unshift @undo, sub { $class->deactivate_volume($storeid, $scfg, $volname, $given) }
        if defined $given && !-e $path;
    my $is_done = eval {
        unless (defined $given) {
            $class->volume_snapshot($scfg, $storeid, $volname, $snapshot);
            unshift @undo, sub { $class->volume_snapshot_delete($scfg, $storeid, $volname, $snapshot) };
        }
        $class->activate_volume($storeid, $scfg, $volname, $snapshot);
        my $size = ctl($QUERY_S, qw(volume show), volume($storeid, $volname, $snapshot))->{size_bytes};
        sysopen(my $disk, $path, O_RDONLY) or die "cannot open $path: $!\n";
        write_all($fh, pack('Q<', $size));
        for (my $left = $size; $left > 0; $left -= $BLOCK_BYTES) {
            write_all($fh, read_exactly($disk, min($BLOCK_BYTES, $left)));
        }
        close $disk;
    };
    my $error = $@;
    eval { $_->(); 1 } or warn $@ for @undo;
    die $error unless $is_done;
    return;
}

sub volume_has_feature ($class, $scfg, $feature, $storeid, $volname, $snapshot = undef, @) {
    my @features =
        $snapshot ? qw(clone copy)
        : $volname =~ /\Abase-/ ? qw(clone copy sparseinit)
        : qw(copy rename snapshot sparseinit template);
    return scalar grep { $_ eq $feature } @features;
}

1;
