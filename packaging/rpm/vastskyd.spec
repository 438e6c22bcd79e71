# The modules are outside site-packages, and are compiled on the host, so that the packages do not
# depend on the Python version that built them. Other programs find them through a .pth file.
%global modules %{_datadir}/python3-vastskyd
%global site_directories %{_usr}/lib/python3.*/site-packages
%global register_modules %{expand:
for site in %{site_directories}; do
    [ ! -d "$site" ] || echo %{modules} >"$site/vastskyd.pth"
done
/usr/bin/python3 -I -m compileall -q %{modules} || :}

# After vastskyd has refused its removal, rpm still erases the transaction's other packages.
%global stay_with_daemon %{expand:
if [ $1 -eq 0 ] && [ -x %{_libexecdir}/vastskyd/refuse-removal ]; then
    %{_libexecdir}/vastskyd/refuse-removal 2>/dev/null || exit 1
fi}

Name:           vastskyd
Version:        0.11.0
Release:        1%{?dist}
Summary:        Cluster block storage: self-healing mirrored volumes
License:        GPL-2.0-or-later
Source0:        %{name}-%{version}.tar.gz
BuildArch:      noarch

BuildRequires:  gettext
BuildRequires:  go-md2man
BuildRequires:  mkdocs >= 1.4
BuildRequires:  python3 >= 3.13
BuildRequires:  systemd-rpm-macros

Requires:       bash
Requires:       coreutils
Requires:       (dbus-broker or dbus-daemon)
Requires:       device-mapper
Requires:       device-mapper-persistent-data
Requires:       e2fsprogs
Requires:       findutils
Requires:       glibc-common
Requires:       grep
Requires:       iproute
Requires:       kmod
Requires:       mdadm
Requires:       python3-systemd
Requires:       python3-vastskyd = %{version}-%{release}
# Required by path, because the package name varies.
Requires:       /usr/bin/qemu-storage-daemon
Requires:       systemd >= 253
Requires:       systemd-udev
Requires:       util-linux
Requires:       vastsky-client = %{version}-%{release}
# Fedora may lack these two; see the installation guide.
Recommends:     etcd
Recommends:     python3dist(pyfuse3)
Recommends:     polkit
Recommends:     cryptsetup >= 2.4
Recommends:     restic >= 0.18
Recommends:     smartmontools
Suggests:       btrfs-progs
Suggests:       fence-agents-all
Suggests:       iscsi-initiator-utils
Suggests:       nfs-utils
Suggests:       openssh-clients
Suggests:       python3dist(prometheus-client)
Suggests:       samba
Suggests:       samba-winbind-clients
Suggests:       vastsky-objects
Suggests:       vastskyd-doc
Suggests:       xfsprogs
Requires(post): coreutils findutils grep kmod systemd-udev
Requires(preun): coreutils
%{?systemd_requires}

%description
Vastsky turns the disks of ordinary servers into logical volumes: block devices
on the hosts that need them, mirrored over several storage servers and rebuilt
automatically after a failure.

All I/O stays in the kernel (device-mapper, MD and NBD, as the distribution
ships them). vastskyd sets up, monitors and repairs the devices, and
can be restarted or upgraded while volumes are in use.

This package contains the daemon, which runs on every host of the cluster.

%package -n vastsky-client
Summary:        Cluster block storage: command-line client
Requires:       python3-vastskyd = %{version}-%{release}
Enhances:       vastskyd

%description -n vastsky-client
Vastsky turns the disks of ordinary servers into logical volumes, mirrored over
several storage servers and rebuilt automatically after a failure.

This package contains vastskyctl, which manages the cluster over D-Bus, with
its completions for bash, fish and zsh, and the reference for its JSON output.

%package -n vastsky-objects
Summary:        Cluster block storage: S3 object store
Requires:       python3-vastskyd = %{version}-%{release}
Requires:       python3dist(aiohttp) >= 3.11.16
Requires:       python3dist(asyncpg) >= 0.30
Requires:       python3dist(awscrt) >= 0.24
Requires:       python3dist(msgpack) >= 1.0.5
Recommends:     python3dist(uvloop) >= 0.21
Suggests:       postgresql-server
Suggests:       vastskyd-doc

%description -n vastsky-objects
Vastsky turns the disks of ordinary servers into logical volumes, mirrored over
several storage servers and rebuilt automatically after a failure.

This package contains vastsky-objects, which serves a directory through the S3
and SpreadOSD protocols, without root or a cluster. In a cluster, the heads of
an object store need it, and those of its index also need PostgreSQL.

%package -n vastsky-csi
Summary:        Cluster block storage: CSI driver for Kubernetes and Nomad
Requires:       nftables
Requires:       python3-grpcio
Requires:       python3-protobuf
Requires:       python3-vastskyd = %{version}-%{release}
Requires:       vastskyd
Recommends:     xfsprogs

%description -n vastsky-csi
Vastsky turns the disks of ordinary servers into logical volumes, mirrored over
several storage servers and rebuilt automatically after a failure.

This package contains the Container Storage Interface driver, which provides
volumes to Kubernetes and Nomad. Install it on every node.

%package -n vastsky-proxmox
Summary:        Cluster block storage: Proxmox VE plugin
AutoReq:        no
Requires:       vastskyd = %{version}-%{release}

%description -n vastsky-proxmox
Vastsky turns the disks of ordinary servers into logical volumes, mirrored over
several storage servers and rebuilt automatically after a failure.

This package contains a preview of the storage plugin for Proxmox VE 9.

%package -n vastsky-libvirt
Summary:        Cluster block storage: libvirt hook
Requires:       python3-vastskyd = %{version}-%{release}
Requires:       vastskyd
Enhances:       libvirt-daemon-driver-qemu

%description -n vastsky-libvirt
Vastsky turns the disks of ordinary servers into logical volumes, mirrored over
several storage servers and rebuilt automatically after a failure.

This package contains a hook for libvirt's QEMU driver. It attaches a guest's
volumes when the guest starts or migrates, and detaches them when it stops.

%package -n python3-vastskyd
Summary:        Cluster block storage: the Python modules
Requires:       python3 >= 3.13
Requires:       python3dist(click) >= 8.1
Requires:       python3dist(cryptography) >= 43
Requires:       python3dist(dbus-next) = 0.2.3
Requires:       python3dist(jeepney) >= 0.8
Requires:       python3dist(msgspec) >= 0.19
Requires:       python3dist(pyroute2) >= 0.7
Requires:       python3dist(pyudev) >= 0.24
Requires:       python3dist(rich) >= 13
Requires(preun): findutils
# The names that rpm and Fedora generate for modules in site-packages, up to the newest Python.
%global dist_version %(echo %{version} | sed -E 's/([.]0)+$//')
Provides:       python-vastskyd = %{version}-%{release}
Provides:       python3dist(vastskyd) = %{dist_version}
%{lua:
for minor = 13, 15 do
    print(rpm.expand("Provides: python3." .. minor .. "-vastskyd = %{version}-%{release}") .. "\n")
    print(rpm.expand("Provides: python3." .. minor .. "dist(vastskyd) = %{dist_version}") .. "\n")
end}

%description -n python3-vastskyd
Vastsky turns the disks of ordinary servers into logical volumes, mirrored over
several storage servers and rebuilt automatically after a failure.

This package contains the Python modules that implement the daemon,
the command-line client and the object store.

%package doc
Summary:        Cluster block storage: documentation

%description doc
Vastsky turns the disks of ordinary servers into logical volumes, mirrored over
several storage servers and rebuilt automatically after a failure.

This package contains the tutorial, the administration guides, the reference
and the description of the internals, as Markdown and as searchable HTML.

%package -n cockpit-vastsky
Summary:        Cluster block storage: Cockpit module
Requires:       cockpit-bridge >= 287
Requires:       vastskyd
Recommends:     cockpit-storaged
Enhances:       vastskyd

%description -n cockpit-vastsky
Vastsky turns the disks of ordinary servers into logical volumes, mirrored over
several storage servers and rebuilt automatically after a failure.

This package contains the module for Cockpit, the web console. It shows a
cluster's health, and manages its volumes, snapshots, disks and hosts.

%prep
%autosetup -p1

%build

%install
install -d %{buildroot}%{modules} %{buildroot}%{_bindir}
cp -pr vastskyd %{buildroot}%{modules}
python3 packaging/rpm/install_project.py %{buildroot} %{_bindir} %{modules}
ZSH_COMPLETIONS=%{zsh_completions_dir} sh packaging/install-system-files %{buildroot}
sed -i 's,/usr/bin/python3 -I,/usr/bin/env PYTHONPATH=%{modules} /usr/bin/python3 -sP,' \
    %{buildroot}%{_datadir}/perl5/PVE/Storage/Custom/VastskyPlugin.pm
%find_lang vastskyd
# The same directories as in tmpfiles.d.
install -d -m 755 %{buildroot}%{_rundir}/vastsky/export
install -D -m 644 -p -t %{buildroot}%{_docdir}/%{name} CONTRIBUTING.md README.md docs/*.md
cp -pr docs/guide docs/images docs/internals docs/reference %{buildroot}%{_docdir}/%{name}
sh packaging/manual/install %{buildroot}%{_docdir}/%{name}
# Prometheus configurations name these paths of release 0.3.0.
install -d %{buildroot}%{_docdir}/%{name}/metrics
ln -s ../reference/metrics/alerts.yaml ../reference/metrics/dashboard.json %{buildroot}%{_docdir}/%{name}/metrics

%check
# ./run rpm names another Python, because Debian 12's cannot compile the modules.
%{?check_python}%{!?check_python:python3} -m compileall -q vastskyd

# Only vastskyd itself is enabled and, after an upgrade, restarted: the export units are the data
# path. File triggers reload systemd, but none loads modules or applies new udev rules. Removal, but
# not an upgrade, is refused on a host that is in use.
%post
systemd-sysusers vastskyd.conf || :
%tmpfiles_create vastskyd.conf
%systemd_post vastskyd.service
if [ -d /run/systemd/system ]; then
    # udev may have read the rules before their group existed, and reloads only if a file changed.
    touch -c %{_udevrulesdir}/56-vastsky.rules || :
    udevadm control --reload || :
    udevadm trigger --action=change --subsystem-match=block \
        --property-match='DM_NAME=vastsky-volume-*' \
        --property-match='DM_NAME=vastsky-extent-*' || :
    busctl --quiet call org.freedesktop.DBus /org/freedesktop/DBus org.freedesktop.DBus \
        ReloadConfig || :
    grep '^[a-z]' %{_modulesloaddir}/vastskyd.conf | xargs modprobe -qab || :
fi

%preun
if [ $1 -eq 0 ]; then
    %{_libexecdir}/vastskyd/refuse-removal || exit 1
fi
%systemd_preun vastskyd.service vastsky-notify.service
# After vastskyd has stopped, because it would restore the guards. A downgrade has already installed
# a release that cannot create a mount point in an immutable directory.
if [ $1 -eq 0 ] || ! grep -qs /srv/vastsky %{_tmpfilesdir}/vastskyd.conf; then
    %{_libexecdir}/vastskyd/remove-guards
fi

%postun
%systemd_postun_with_restart vastskyd.service

%preun -n vastsky-client
%{stay_with_daemon}

%preun -n python3-vastskyd
%{stay_with_daemon}
find %{modules} -path '*/__pycache__*' -delete || :
if [ $1 -eq 0 ]; then
    find %{site_directories} -maxdepth 1 -name vastskyd.pth -delete || :
fi

%posttrans -n python3-vastskyd
%{register_modules}

%triggerpostun -n python3-vastskyd -- python3
%{register_modules}

%post -n vastsky-csi
%systemd_post vastsky-csi.service

%preun -n vastsky-csi
%systemd_preun vastsky-csi.service

%postun -n vastsky-csi
%systemd_postun_with_restart vastsky-csi.service

# libvirt looks for hooks only when it starts or reloads. Neither affects running guests.
%post -n vastsky-libvirt
for unit in libvirtd.service virtqemud.service; do
    systemctl try-reload-or-restart "$unit" >/dev/null 2>&1 || :
done

%files -f vastskyd.lang
%license LICENSE
%{_bindir}/vastsky-probe
%{_bindir}/vastskyd
%{_libexecdir}/vastskyd
%dir %{_sysconfdir}/vastsky
%dir %{_sysconfdir}/vastsky/vastskyd.toml.d
%config(noreplace) %{_sysconfdir}/vastsky/vastskyd.toml
%dir %{_sysconfdir}/needrestart
%dir %{_sysconfdir}/needrestart/conf.d
%config(noreplace) %{_sysconfdir}/needrestart/conf.d/vastsky.conf
%dir %{_sysconfdir}/ufw
%dir %{_sysconfdir}/ufw/applications.d
%config(noreplace) %{_sysconfdir}/ufw/applications.d/vastsky
# firewalld never uses lib64. rpmlint objects to this path if it is written with _prefix.
%{_usr}/lib/firewalld
%{_modulesloaddir}/vastskyd.conf
%{_sysusersdir}/vastskyd.conf
%{_tmpfilesdir}/vastskyd.conf
%ghost %missingok %dir %{_rundir}/vastsky
%ghost %missingok %dir %{_rundir}/vastsky/export
%{_unitdir}/vastsky*
%exclude %{_unitdir}/vastsky-csi.service
%verify(not mtime) %{_udevrulesdir}/*-vastsky.rules
%{_datadir}/dbus-1/interfaces/org.vastsky.Vastsky1.xml
%{_datadir}/dbus-1/system-services/org.vastsky.Vastsky1.service
%{_datadir}/dbus-1/system.d/org.vastsky.Vastsky1.conf
%{_datadir}/polkit-1/actions/org.vastsky.vastsky1.policy
%{_mandir}/man1/vastsky-probe.1*
%{_mandir}/man5/*.5*
%{_mandir}/man7/*.7*
%{_mandir}/man8/vastskyd.8*

%files -n vastsky-client
%license LICENSE
%{_bindir}/vastskyctl
%{bash_completions_dir}/vastskyctl
%{fish_completions_dir}/vastskyctl.fish
%{zsh_completions_dir}/_vastskyctl
%dir %{_docdir}/%{name}
%dir %{_docdir}/%{name}/reference
%doc %{_docdir}/%{name}/reference/json.md
%doc %{_docdir}/%{name}/reference/limits.md
%{_mandir}/man1/vastskyctl.1*

%files -n vastsky-objects
%license LICENSE
%{_bindir}/vastsky-objects
%{bash_completions_dir}/vastsky-objects
%{fish_completions_dir}/vastsky-objects.fish
%{zsh_completions_dir}/_vastsky-objects
%{_mandir}/man1/vastsky-objects.1*

%files -n vastsky-csi
%license LICENSE
%{_bindir}/vastsky-csi
%{_unitdir}/vastsky-csi.service
%{_datadir}/vastsky/
%{_mandir}/man8/vastsky-csi.8*

%files -n vastsky-proxmox
%license LICENSE
%doc docs/guide/virtual-machines.md
%{_datadir}/perl5/PVE/

%files -n vastsky-libvirt
%license LICENSE
%{_bindir}/vastsky-libvirt-hook
%dir %{_sysconfdir}/libvirt/hooks
%dir %{_sysconfdir}/libvirt/hooks/qemu.d
%{_sysconfdir}/libvirt/hooks/qemu.d/vastsky
%{_mandir}/man1/vastsky-libvirt-hook.1*

%files -n python3-vastskyd
%license LICENSE
%doc README.md
%{modules}

%files doc
%license LICENSE
%doc %{_docdir}/%{name}
%exclude %{_docdir}/%{name}/reference/json.md
%exclude %{_docdir}/%{name}/reference/limits.md

%files -n cockpit-vastsky
%license LICENSE
%doc docs/guide/monitoring.md
%{_datadir}/cockpit/vastsky
%{_datadir}/metainfo/org.vastsky.cockpit.metainfo.xml

%changelog
* Fri Jan 08 2027 vastskyd maintainers - 0.11.0-1
- Read "From 0.10.0" in the upgrade guide, and the manual's changelog for scripts
- Give new clusters three copies by default, and new services standby heads
- Fail services over after about 4 s of silence; see timeouts.failover_delay_s
- Export new shares at ADDRESS:/NAME, and encrypt the sessions of SMB 3 clients
- Refuse floating addresses that are in use, and XML-RPC without xmlrpc.allow
- Make /srv/vastsky immutable, and map the IDs of a volume's owner in the mount
- Upgrade online only from 0.10.0; see "Upgrading an older release" in the manual
- Require Python 3.13
- Fix losses of flushed writes on fenced heads, and after errors of their disks
- Fix old data from reverted disks, overwritten lost blocks and recoveries
- Fix backups of object stores that did not match
- Add homes, failback, pauses, timers and several addresses for services
- Add further exports for shares, further LUNs for iSCSI, and cluster config
- Fix short network outages that left both hosts of a pair switched off

* Mon Jan 04 2027 vastskyd maintainers - 0.10.0-1
- Raise the peer protocol to level 8
- Fix a loss of flushed writes on a fenced head, in all releases up to 0.9.0
- Add a standby manager and fence devices for clusters of two hosts
- Serve packaged services at their own paths, and report their restarts
- Keep a served unit's mounts visible; see the upgrade guide's check
- Move, snapshot and back up groups of volumes together
- Restore backups from read-only and full targets
- Start all volumes with any two of three hosts after a shutdown on a UPS
- Warn of stale volumes and old managers in a recovery

* Mon Jan 04 2027 vastskyd maintainers - 0.9.0-1
- Read "From 0.8.0" in the upgrade guide: some fixes need a manual step
- Raise the peer protocol to level 7; hosts before 0.7.0 are refused
- Close all volumes at shutdown, and wait for hosts that shut down too
- Retry a failed automatic change of managers
- Try the next standby head if a volume or its services do not start
- Report standby heads that could not take over; move services with volume move
- Fix misleading reports and floods of notifications while work is queued
- Fix a late write after a queued iSCSI or NVMe/TCP login
- Support shared volumes, clones and all layouts on Linux 6.18 to 7.2.3
- Load the kernel modules and apply the udev rules at installation
- Keep the client and the Python modules if a removal is refused
- Pass no pipes through D-Bus, which the SELinux policy forbids
- Keep bad block logs on heads with pages over 4 KiB
- Fix dropped flushes after a layout change on disks without a write cache
- Start shares with Rust coreutils
- Add volume serve --host-network, ReadWriteMany claims, and labels in backups

* Sat Jan 02 2027 vastskyd maintainers - 0.8.0-1
- Read "From 0.7.0" in the upgrade guide: some fixes need a manual step
- Security: join --replace always revokes the former machine
- Security: revoking access to a folder of a domain share covers its files
- Fix data loss after temporary read errors, and in scrubs with write-back
- Fix data corruption of degraded parity volumes that failed on a write error
- Fix old data being served after a host was reverted or cloned
- Fix volumes that stayed unavailable after temporary disk errors
- Keep every leg that may have the last copy of a block; add volume salvage
- Keep legs on saturated disks over iSCSI and NVMe/TCP
- Hand over leadership, services and idle volumes before a plain reboot
- Avoid a failover when vastskyd restarts
- Accept several commands of 0.6.0 again that 0.7.0 refused
- Raise the peer protocol to level 6

* Thu Dec 31 2026 vastskyd maintainers - 0.7.0-1
- Read "From 0.6.0" in the upgrade guide: some fixes need a manual step
- Refuse hosts with a release before 0.5.0; upgrade those to 0.6.0 first
- Fix data loss with bad sectors, second paths to a disk and forced attaches
- Fix data loss in recoveries, SMB shares, share adopt and ext4's fast commits
- Fix the revocation of certificates and join tokens, and polkit checks
- Repair bad sectors, replace legs on hung disks, and keep those on busy ones
- Fix a hang of thin pools that fill up while they grow
- Keep both versions after a split brain; add cluster init --from-disks
- Report failed etcd members, closed ports and a wrong MTU; add firewall profiles
- Add previews of shares in Active Directory and for Time Machine
- Work with any Python from 3.11, and without uvloop
- Raise the peer protocol to level 5

* Wed Dec 30 2026 vastskyd maintainers - 0.6.0-1
- Read "From 0.5.0" in the upgrade guide
- Fix data loss in scrubs, database rebuilds, deferred deletions and clock steps
- Keep standby volumes current after a compaction; add volume replace
- Finish emptying several disks of one segment
- Report missing protection and stalled work in status
- Shorten write pauses in restarts, reboots and failures
- Fix faults of the CSI driver, the Proxmox VE plugin and the object store
- Give new clusters three managers; add node replace and cluster stop
- Import and export disk images; show the load of volumes, hosts and disks
- Add policies, deletion protection and atomic snapshots of several volumes
- Use write-back only on disks with slow flushes; speed up a head's own legs
- Include the manual as searchable HTML
- Raise the peer protocol to level 4

* Mon Dec 28 2026 vastskyd maintainers - 0.5.0-1
- Read "From 0.4.0" in the upgrade guide: some fixes need a manual step
- Fix the loss of acknowledged writes on shared volumes and clones with QEMU 10
- Fix wrong parity after a layout change, and data loss in S3 requests
- Fix corrupt and unverified backups; add backup verify --compare
- Allow failover from Linux 6.19 or later to older kernels
- Add previews of a CSI driver with a Helm chart, and of a Proxmox VE plugin
- Add standby volumes, volume compact, and the use of enlarged disks
- Add notifications, bug reports, repeatable commands and errors as JSON
- Omit redundant flushes, and allow write-back for shared volumes
- Make changes of managers cancellable, and let a new manager wait for hosts
- Restrict hosts that have only the storage role in new clusters
- Add virtual-hosted addresses, POST uploads, policies and Object Lock to S3

* Sun Dec 27 2026 vastskyd maintainers - 0.4.0-1
- Add RAID 5 and RAID 6 across hosts, with online widening and conversion
- Add S3 object stores, in the cluster or standalone
- Zero free space in the background, so that volumes are created at once
- Add optional write-back caching; thin pools start small and are not zeroed
- Add a simulated cluster, and a check of each host's prerequisites
- Fix data loss after an unclean stop and on iSCSI exports
- Let thin pools grow while a host is down
- Add thin clones and snapshot commands
- Keep the managers' majority during maintenance; report only usable free space
- Extend the Cockpit module, and rewrite the manual, help and messages
- Hosts of 0.2.0, 0.3.0 and this release work side by side

* Thu Dec 24 2026 vastskyd maintainers - 0.3.0-1
- Add snapshots, clones, thin volumes, the mirror layout and volume rename
- Add several managers, XML-RPC, metrics and a page for Cockpit
- Hosts of 0.2.0 and of this release work side by side

* Mon Nov 30 2026 vastskyd maintainers - 0.2.0-1
- First package for Fedora
