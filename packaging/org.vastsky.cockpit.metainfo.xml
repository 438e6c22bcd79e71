<?xml version="1.0" encoding="UTF-8"?>
<component type="addon">
  <id>org.vastsky.cockpit</id>
  <metadata_license>CC0-1.0</metadata_license>
  <project_license>GPL-2.0-or-later</project_license>
  <name>Vastsky</name>
  <summary>Monitor and manage a Vastsky storage cluster</summary>
  <summary xml:lang="de">Einen Vastsky-Speichercluster überwachen und verwalten</summary>
  <description>
    <p>
      Vastsky turns the disks of servers into mirrored block devices. These pages show what needs
      attention, and manage volumes, snapshots, disks and hosts.
    </p>
  </description>
  <extends>org.cockpit_project.cockpit</extends>
  <launchable type="cockpit-manifest">vastsky</launchable>
</component>
