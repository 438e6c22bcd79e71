# Calls the plugin as Proxmox VE does, in taint mode, with a fake base class. Run by test_proxmox.py.
use v5.36;
use File::Temp qw(tempdir);
use IPC::Open3;
use JSON::PP;
use Symbol;
use Test::More;

sub trusted ($text) { return ($text =~ /(.*)/s)[0] }

my ($python, $calls, $last, $interrupts, $affected) = trusted($ARGV[0]);
$ENV{PATH} = trusted((split /:/, $ENV{PATH})[0]) . ':/usr/bin'; # the simulator's programs
delete @ENV{qw(IFS CDPATH ENV BASH_ENV)};
$INC{$_} = 1 for qw(JSON.pm PVE/Tools.pm PVE/Storage/Plugin.pm);
sub JSON::import { *{ qualify_to_ref('decode_json', scalar caller) } = \&decode_json }

sub PVE::Storage::Plugin::find_free_diskname ($class, $storeid, $scfg, $vmid) {
    return "vm-$vmid-disk-" . $class->list_images($storeid, $scfg, $vmid)->@*;
}

sub PVE::Storage::Plugin::cluster_lock_storage ($class, $, $, $, $code) { return $code->() }

sub PVE::Tools::run_command ($command, %options) {
    my @command = @$command;
    # Simulated volumes have no devices.
    my $program = 'from vastskyd.drivers.proxmox import *; LocalHost.has_device = bool; exit(main())';
    splice @command, 0, 4, $python, '-c', $program if $command[0] =~ /python/;
    $options{timeout} or die 'no time limit';
    $calls++;
    $last = "@command";
    my $pid = open3(my $in, my $out, my $err = gensym, @command);
    for my $line (<$out>) {
        $line =~ s/("kernel_fault": ?)""/$1"faulty"/g if $affected;
        $options{outfunc}->($line);
    }
    for my $line (<$err>) { $options{errfunc}->($line) }
    waitpid $pid, 0;
    die "exit status $?\n" if $?;
    die "interrupted by signal\n" if $interrupts && $last =~ $interrupts;
}

sub show ($name) { return decode_json(scalar qx(vastskyctl volume show s-$name --json)) }

require './packaging/proxmox/VastskyPlugin.pm';
my ($plugin, $scfg) = ('PVE::Storage::Custom::VastskyPlugin', { 'vastsky-copies' => 2 });

my $disk = $plugin->alloc_image('s', $scfg, 100, 'raw', undef, 528);
$calls = 0;
is_deeply $plugin->list_images('s', $scfg),
    [{ volid => 's:vm-100-disk-0', vmid => 100, format => 'raw', size => 528 << 10 }];
cmp_ok(($plugin->status('s', $scfg))[1], '>', 0);
is $calls, 2, 'one call each';
eval { $plugin->alloc_image('s', $scfg, 100, 'raw', $disk, 528) };
like $@, qr/already/;

$plugin->activate_volume('s', $scfg, $disk);
my $me = show($disk)->{head};
$plugin->deactivate_volume('s', $scfg, $disk);
my ($other) = grep { $_->{id} ne $me && "@{$_->{roles}}" =~ /head/ }
    decode_json(trusted(scalar qx(vastskyctl node list --json)))->{nodes}->@*;
qx(vastskyctl volume attach s-$disk $other->{id});
{
    local $ENV{PVE_MIGRATED_FROM} = $other->{id};
    $plugin->activate_volume('s', $scfg, $disk);
}
is scalar show($disk)->{users}->@*, 2, 'both hosts have a migrating disk';

$plugin->volume_resize($scfg, 's', $disk, 16 << 20);
is scalar $plugin->volume_size_info($scfg, 's', $disk), 16 << 20;
$plugin->volume_snapshot($scfg, 's', $disk, $_) for qw(a before-a);
$plugin->activate_volume('s', $scfg, $disk, 'a');
my $view = show($disk);
is "$view->{head} $view->{snapshots}[0]{device}", "$me " . $plugin->path($scfg, $disk, 's', 'a');
$plugin->volume_snapshot_rollback($scfg, 's', $disk, 'a');
$plugin->volume_snapshot_delete($scfg, 's', $disk, 'a');
is_deeply [map { $_->{name} } show($disk)->{snapshots}->@*], ['before-a'];

my $clone = $plugin->clone_image($scfg, 's', $plugin->create_base('s', $scfg, $disk), 101);
ok show($clone)->{shared};
$plugin->free_image('s', $scfg, $clone);
is_deeply [map { $_->{volid} } $plugin->list_images('s', $scfg)->@*], ['s:base-100-disk-0'];

if ($ARGV[1]) {
    my sub disks () { return [map { $_->{volid} } $plugin->list_images('s', $scfg)->@*] }
    my sub snapshots ($name) { return [map { $_->{name} } show($name)->{snapshots}->@*] }
    my $base = 'base-100-disk-0';

    $interrupts = qr/ (create|clone) /;
    ok !eval { $plugin->alloc_image('s', $scfg, 102, 'raw', undef, 1024) };
    ok !eval { $plugin->clone_image($scfg, 's', $base, 102) };
    is_deeply disks(), ["s:$base"], 'an interrupted call leaves no disk';
    ok !eval { $plugin->volume_snapshot($scfg, 's', $base, $_); 1 } for qw(b before-a);
    is_deeply snapshots($base), ['before-a'], 'and removes only its own snapshot';
    undef $interrupts;

    $plugin->volume_snapshot($scfg, 's', $base, 'vzdump');
    $plugin->activate_volume('s', $scfg, $base, 'vzdump');
    my $old = show($base)->{snapshots}[1]{number};
    $plugin->volume_snapshot($scfg, 's', $base, 'vzdump');
    cmp_ok show($base)->{snapshots}[1]{number}, '>', $old, 'a leftover is replaced';
    ok $plugin->volume_snapshot_needs_fsfreeze;

    qx(vastskyctl volume set s-base-100-disk-0 --protect);
    eval { $plugin->free_image('s', $scfg, $base) };
    like $@, qr/is protected/;
    eval { $plugin->volume_snapshot_rollback($scfg, 's', $base, 'vzdump') };
    like $@, qr/is protected/;
    is_deeply snapshots($base), [qw(before-a vzdump)], 'a protected disk keeps its snapshots';
    qx(vastskyctl volume set s-base-100-disk-0 --no-protect);

    $clone = $plugin->clone_image($scfg, 's', $base, 104);
    $plugin->free_image('s', $scfg, $base);
    like $last, qr/volume delete .*--when-unused/, 'its copy is too short to refuse a plain deletion';
    is_deeply disks(), ["s:$clone"];
    my @volumes = decode_json(scalar qx(vastskyctl volume list --json))->{volumes}->@*;
    is_deeply [map { $_->{snapshots}->@* } @volumes], [], 'no snapshot keeps the template';

    transfers();

    qx(vastskyctl policy create disks --label proxmox=s --protect);
    my @names = map { $plugin->alloc_image('s', $scfg, 105, 'raw', "vm-105-$_", 528) } qw(disk-0 state-a);
    is_deeply [map { 0 + show($_)->{protected} } @names], [1, 0], 'a policy reaches only real disks';

    for my $state (0, 1) {
        ($affected, my $warnings) = ($state, '');
        local $SIG{__WARN__} = sub ($text) { $warnings .= $text };
        $plugin->on_add_hook('s', $scfg);
        is 0 + ($warnings =~ /on $me, whose kernel/), $state;
    }
}
done_testing;

# One file stands for every device.
sub transfers () {
    my $directory = tempdir(DIR => '/tmp', CLEANUP => 1);
    my sub file ($name, $content) {
        open(my $fh, '+>', "$directory/$name") or die $!;
        syswrite($fh, $content);
        sysseek($fh, 0, 0);
        return $fh;
    }
    my sub content ($name) { local (@ARGV, $/) = "$directory/$name"; return scalar <> }
    my sub disks () { return [map { $_->{volid} } $plugin->list_images('s', $scfg, 200)->@*] }
    no warnings qw(once redefine);
    local *PVE::Storage::Custom::VastskyPlugin::path = sub (@) { "$directory/device" };
    my ($name, $data) = ('vm-200-disk-0', 'a' x 512 . "\0" x ((3 << 20) - 512) . 'b' x 1024);
    my $stream = pack('Q<', length $data) . $data;
    my sub receive ($content, $may_rename = 0) {
        file('device', '');
        my @options = ('raw+size', undef, undef, 0, $may_rename);
        return $plugin->volume_import($scfg, 's', file('in', $content), $name, @options);
    }

    is_deeply [$plugin->volume_export_formats($scfg, 's', $name, undef, undef, $_)], [('raw+size') x !$_]
        for 0, 1;
    ok !eval { receive(substr $stream, 0, -1) };
    like $@, qr/truncated/;
    unlike content('device'), qr/a/, 'the first MiB comes last';
    is_deeply disks(), [], 'a failed import leaves no disk';
    is receive($stream), "s:$name";
    ok content('device') eq $data;
    cmp_ok((stat "$directory/device")[12] * 512, '<', 2 << 20, 'zeros are skipped');
    is_deeply [show($name)->@{qw(size_bytes labels head)}], [length $data, ['proxmox=s'], ''];
    ok !eval { receive($stream) };
    like $@, qr/exists already/;
    is receive($stream, 1), 's:vm-200-disk-1';

    $plugin->volume_export($scfg, 's', file('out', ''), $name, 'raw+size', undef, undef, 0);
    ok content('out') eq $stream;
    is_deeply show($name)->{snapshots}, [], 'the temporary snapshot is deleted';

    qx(vastskyctl volume set s-vm-200-disk-1 --label vastsky/incomplete-import);
    ok !eval { $plugin->activate_volume('s', $scfg, 'vm-200-disk-1') };
    like $@, qr/incomplete/, 'no guest starts with what a killed import has left';
}
