# Gives a Debian host what our scriptlets expect from Fedora's systemd package: its helper, its
# file triggers for units (src/rpm/ in systemd), and the preset that enables nothing.
Name:       fedora-stand-in
Version:    1
Release:    1
Summary:    Stand-in for Fedora's packages
License:    GPL-2.0-or-later
BuildArch:  noarch
AutoReq:    no
Provides:   %{provided}

%description
For tests only.

%install
mkdir -p %{buildroot}/usr/lib/systemd/system-preset
cd %{buildroot}/usr/lib/systemd
echo 'disable *' >system-preset/99-default-disable.preset
cat >systemd-update-helper <<'END'
#!/bin/bash
case $1 in
install-system-units) systemctl preset --no-reload "${@:2}" ;;
remove-system-units) systemctl disable --no-reload --now "${@:2}" ;;
mark-restart-system-units) for each in "${@:2}"; do systemctl set-property "$each" Markers=+needs-restart; done ;;
*) exit 1 ;;
esac
END
chmod 755 systemd-update-helper

%transfiletriggerin -- /usr/lib/systemd/system/
systemctl daemon-reload && systemctl reload-or-restart --marked

%transfiletriggerpostun -- /usr/lib/systemd/system/
systemctl daemon-reload && systemctl reload-or-restart --marked

%files
/usr/lib/systemd/system-preset/99-default-disable.preset
/usr/lib/systemd/systemd-update-helper
