<!DOCTYPE node PUBLIC "-//freedesktop//DTD D-BUS Object Introspection 1.0//EN"
 "http://www.freedesktop.org/standards/dbus/1.0/introspect.dtd">
<node name="/org/vastsky/Vastsky1">
  <interface name="org.vastsky.Vastsky1.Manager">
    <annotation name="org.gtk.GDBus.DocString" value="The cluster as a whole, and the state of this host." />
    <method name="Status">
      <annotation name="org.gtk.GDBus.DocString" value="Returns the cluster's status: its health, problems and counts." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="brief (b): Omit problems and notes, whose size grows with the cluster.&#10;ignore (as): Omit these from worst_problems, each as KIND or KIND:SUBJECT. A subject is an id or a name.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="answer" type="a{sv}" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="ClusterStatus: The state of the whole cluster.&#10;cluster (s): The cluster's id.&#10;name (s): The cluster's name.&#10;manager (s): The node that runs the manager.&#10;encryption (s, one of tls, none): How the data between hosts is encrypted.&#10;health (s): ok, degraded or critical.&#10;problems (as): What is wrong, as sentences.&#10;nodes (x): The number of nodes.&#10;nodes_online (x): The number of nodes that are online.&#10;disks (x): The number of enrolled disks.&#10;disks_online (x): The number of enrolled disks that can be used now.&#10;volumes (x): The number of volumes.&#10;volumes_redundant (x): The number of volumes with all legs in sync.&#10;capacity_bytes (t): The raw capacity of all disks, except failed and missing ones. It is the sum of used_bytes, free_bytes, free_unreachable_bytes and free_unschedulable_bytes.&#10;free_bytes (t): The raw space that can be allocated to volumes now.&#10;jobs_running (x): The number of running jobs.&#10;copies_apart (s, one of host, disk): Whether the copies of a segment are on different hosts, or only on different disks.&#10;transport (s, one of nbd, iscsi, nvme): The transport of new volumes.&#10;notes (as): Remarks that are not problems, as sentences.&#10;problem_count (x): The number of problems.&#10;worst_problems (aa{sv}, Problem): The worst of the problems, at most 20.&#10;volumes_single (x): The number of volumes that are configured with a single copy.&#10;time (t, microseconds since 1970): The time by the manager's clock; 0 if unknown.&#10;managers (as): All managers, if there are several.&#10;used_bytes (t): The raw space that is allocated to volumes.&#10;free_unreachable_bytes (t): The free space on unreachable nodes.&#10;free_unschedulable_bytes (t): The free space on online nodes in maintenance, and on failing or draining disks.&#10;node_states (a{sv}, NodeStates): The nodes by state; none if the manager has lost its database.&#10;disk_states (a{sv}, DiskStates): The enrolled disks by state; none in the same cases.&#10;volume_healths (a{sv}, VolumeHealths): The volumes by health; none in the same cases.&#10;volume_bytes (t): The sum of the volumes' usable sizes, including the unallocated part of thin volumes.&#10;tolerated_failures (x): How many more storage hosts may fail before a volume loses data. Volumes with a single copy are not counted; none if there are no others.&#10;default_cache (s, one of write-through, write-back): The cache mode of new volumes.&#10;key_id (s): The id of the key of new encrypted volumes; empty if the cluster has none.&#10;trust_storage_hosts (b): Whether hosts with only the storage role may change the cluster.&#10;default_copies (x): The number of copies of new volumes.&#10;blocking_manager (s): The only manager, if the failure of its host would lose no data but block writes.&#10;volumes_without_backup (x): The number of volumes that have no backup, except standby and deleted ones.&#10;managers_down (as): The managers that do not count towards their majority, because they are unreachable or their etcd member has failed.&#10;allow_unencrypted_transports (b): Whether volumes may use iscsi and nvme; always true if encryption is none.&#10;volumes_over_iscsi (x): The number of volumes with the transport iscsi, or a leg that still uses it. Their traffic is not encrypted, whatever encryption says.&#10;volumes_over_nvme (x): The same for nvme.&#10;service_states (a{sv}, ServiceStates): The served volumes by state; none if the manager has lost its database.&#10;standby_manager (s): The head that can take over from the only manager; empty if there is none.&#10;standby_copy (s): The state of its copy of the records: synchronized, copying or outdated; empty without a standby manager.&#10;automatic_takeover (b): Whether the standby manager would take over now without a command: both hosts have a tested fence device, the manager's device works, the copy is synchronized, and the standby manager could serve a volume.&#10;&#10;Problem: A current problem that an administrator should know about.&#10;kind (s): The kind of problem, as a fixed identifier; vastskyd(8) lists them.&#10;severity (s, one of info, warning, error): How serious the problem is; info if nothing has to be done.&#10;message (s): A human-readable description of the problem.&#10;hint (s): The suggested action; empty if the message includes it, or if no action is needed.&#10;subject_type (s, one of cluster, node, disk, volume): What the problem is about.&#10;subject (s): The id of that node, disk or volume; empty for the cluster.&#10;about (s): The subject's display name.&#10;volumes (x): How many volumes lack legs because of this problem alone. They are not listed.&#10;rebuild_start (t, microseconds since 1970): For an unreachable node: when its legs start, or started, to be rebuilt; else 0.&#10;reached_by (s): For an unreachable node: a host that still reaches it, or empty.&#10;cause (s): An opaque value that events and problems of one kind share if they have the same cause; empty if that is unknown.&#10;&#10;NodeStates: The number of nodes in each state. Each node is counted once.&#10;online (x): Online, and not in maintenance.&#10;maintenance (x): In maintenance, whether online or switched off.&#10;unreachable (x): Unreachable, and not in maintenance.&#10;joining (x): Not connected yet.&#10;&#10;DiskStates: The number of enrolled disks in each state. Each disk is counted once.&#10;online (x): In service.&#10;enrolling (x): Being enrolled.&#10;failing (x): Still working, but expected to fail.&#10;draining (x): Being emptied before they are retired.&#10;unreachable (x): On an unreachable node.&#10;missing (x): Not found by their node.&#10;failed (x): Failed.&#10;unseen (x): Known only from other disks since the manager's database was rebuilt.&#10;&#10;VolumeHealths: The number of volumes by health. Each volume is counted once.&#10;redundant (x): Healthy, with two or more copies or with parity.&#10;single (x): Healthy, and configured with a single copy.&#10;rebuilding (x): A leg is being rebuilt.&#10;degraded (x): A leg is missing, and is not being rebuilt.&#10;stalled (x): Writes are blocked.&#10;unavailable (x): Cannot be used.&#10;unknown (x): The manager has no current report.&#10;faulty (x): All legs are in sync, but the volume has errors, such as lost blocks.&#10;&#10;ServiceStates: The number of served volumes by the state of their services, as in ServiceView.&#10;serving (x): Clients are served.&#10;starting (x): The head is starting the services.&#10;stopped (x): The volume is detached.&#10;stalled (x): The address is withdrawn, because writes wait.&#10;failed (x): A step has failed.&#10;unknown (x): The head is unreachable.&#10;paused (x): The head neither starts nor watches the units." />
      </arg>
    </method>
    <method name="Local">
      <annotation name="org.gtk.GDBus.DocString" value="Returns this host's state, disks and attachments, without contacting the manager." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="answer" type="a{sv}" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="LocalView: The state of this host, available without the manager.&#10;version (s): The version of the running vastskyd.&#10;node (s): This host's name in the cluster; empty if it belongs to none.&#10;cluster_name (s): The cluster's name; empty if this host belongs to none.&#10;roles (as, one of manager, storage, head): This host's roles.&#10;connected (b): Whether this host is connected to the manager, or runs it.&#10;volumes (aa{sv}, LocalVolume): The volumes that are attached to this host.&#10;disks (aa{sv}, DiskView): This host's disks.&#10;problems (as): Descriptions of vastskyd's own current problems on this host.&#10;standby_manager (s): The standby manager, as far as this host knows; empty if there is none.&#10;&#10;LocalVolume: A volume that is attached to this host, in the state that the host's kernel shows.&#10;id (s): The volume's id.&#10;name (s): The volume's name.&#10;device (s): The volume's device, such as /dev/vastsky/data.&#10;state (s): active, degraded, rebuilding, stalled (writes wait), assembling, in-use, detaching or failed.&#10;message (s): A human-readable note on missing legs, or on what the volume is waiting for.&#10;rebuilt_bytes (t): The resynced part of the legs that are being rebuilt, else 0.&#10;rebuild_bytes (t): The total size of the legs that are being rebuilt, else 0.&#10;shared (b): Whether other hosts may use the volume as well.&#10;&#10;DiskView: A disk of a storage host, enrolled or not.&#10;id (s): The disk's id; empty if the disk is not enrolled.&#10;node (s): The node that the disk is in.&#10;path (s): The disk's persistent device name.&#10;serial (s): The disk's serial number; empty if it has none.&#10;size_bytes (t): The disk's size.&#10;free_bytes (t): The free space for volumes; 0 if the disk is not enrolled.&#10;state (s): enrolling, online, failing (SMART predicts a failure), draining (its data is moved to other disks, then it is retired), missing, failed, unreachable (its node is), refused (not enrolled because it holds data), unknown (its host has not looked yet), unseen (known only from other disks since the manager's database was rebuilt), or candidate (not enrolled).&#10;message (s): Human-readable state details. For a candidate: what is on the disk, which only the option wipe overwrites, or why the disk was not enrolled although it matches auto_enroll.&#10;volumes (as): The names of the volumes that have legs on the disk, as the manager knows them.&#10;smart (a{sv}, SmartView): The disk's SMART data; none until it was first read.&#10;device (s): The kernel's current name for the disk, such as /dev/nvme0n1, which may change at the next boot; empty if the disk is not there.&#10;sector_bytes (t): The size of the disk's logical sectors; 0 if unknown.&#10;zeroed_bytes (t): The part of the free space that is known to be zeroed, so that new volumes can use it at once. Updated about once a minute.&#10;zeroing (s): The state of the background zeroing of the free space: running, waiting (for the disk to become idle), done, failed or off; empty if the disk is not enrolled, absent or unreachable.&#10;disk_class (s): The disk's class, such as ssd or hdd; empty if it has none.&#10;flush_us (x): The time for a 4 KiB write and a flush, in microseconds, measured once; 0 if unknown.&#10;slow_flush (b): Whether flushing the disk's write cache limits the speed of write-through volumes.&#10;in_use (b): Whether something else uses a candidate, so that it cannot be enrolled.&#10;&#10;SmartView: The SMART data of a disk, as last read. Values that the disk does not report are missing.&#10;health (s, one of passed, failing, unknown): The disk's own overall assessment.&#10;reason (s): Why the health is failing or unknown.&#10;model (s): The disk's model name.&#10;read (t, microseconds since 1970): When these values were first read; 0 if unknown.&#10;reallocated (x): The number of reallocated sectors.&#10;pending (x): The number of unreadable sectors that wait for reallocation.&#10;media_errors (x): The number of errors in which data could not be read or written.&#10;wear_percent (x): The used share of the rated life; may exceed 100.&#10;spare_percent (x): The remaining share of the spare blocks.&#10;temperature_c (x): The temperature in degrees Celsius.&#10;power_on_h (x): The hours that the disk has been powered on.&#10;warnings (as): Warnings of the manager about these values, as sentences." />
      </arg>
    </method>
    <method name="ListNodes">
      <annotation name="org.gtk.GDBus.DocString" value="Returns a page of the nodes, or one node. Errors: NotFound." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="node (s): Select the node with this name.&#10;after (s): The page token from the previous answer.&#10;limit (x): The maximum number of records to return, 1 to 500.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="nodes" type="aa{sv}" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="NodeView: A host of the cluster.&#10;id (s): The node's name, which is also its id.&#10;roles (as, one of manager, storage, head): The node's roles.&#10;addresses (as): The node's addresses, one for each data network.&#10;rack (s): The node's failure domain; empty if none was set.&#10;state (s): online, unreachable, or joining (has not connected yet).&#10;unreachable_s (d): For how long the node has been unreachable; 0 if it is online.&#10;version (s): The version of the node's vastskyd; empty if it is not known.&#10;unreached (as): The addresses at which the manager cannot reach the node, while its other addresses work.&#10;disks (x): The number of its enrolled disks.&#10;attached (x): The number of volumes that are attached to it.&#10;standby_for (x): The number of volumes that name it as a standby head.&#10;maintenance (s): The node's maintenance and its remaining time, as a sentence; empty if there is none.&#10;lost (b): Whether the node was reported as lost with vastskyctl node fail, and has not returned.&#10;rebuild_start (t, microseconds since 1970): When the legs on this unreachable node start, or started, to be rebuilt elsewhere; 0 if it has no legs, or if any host reaches it.&#10;capacity_bytes (t): The raw capacity of its disks, except failed and missing ones.&#10;used_bytes (t): The part of the capacity that is allocated to volumes.&#10;free_bytes (t): The part of the capacity that can be allocated now; 0 while the node is unreachable or in maintenance.&#10;allowed_units (as): The systemd units that the node may run for a volume, as it last reported serve.units.&#10;key_ids (as): The ids of the keys for encrypted volumes that the node has, as it last reported them.&#10;kernel_fault (s): What the head cannot run safely because of its kernel; empty if no fault was found.&#10;unsupported (as): What its kernel or packages rule out for a head: transports, layouts, shared, or bad-block-log.&#10;allowed_mount_points (as): The directories at which the node may mount a volume, as it last reported serve.mount_points.&#10;fence_devices (aa{sv}, FenceDeviceView): The devices that switch the node's power, in the order in which they are tried.&#10;standby_copy (s): If the node is the standby manager, the state of its copy of the records: synchronized, copying or outdated; otherwise empty.&#10;&#10;FenceDeviceView: A fence device, without its secret options.&#10;agent (s): The name of its fence agent.&#10;tested (b): Whether it has passed vastskyctl node fence. Only then is it used." />
      </arg>
      <arg name="next" type="s" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The token of the next page; empty after the last one." />
      </arg>
    </method>
    <method name="ListDisks">
      <annotation name="org.gtk.GDBus.DocString" value="Returns a page of the disks, both enrolled ones and candidates, or one disk. Errors: NotFound." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="node (s): List only the disks of this node.&#10;disk (s): Select the disk with this id or NODE:PATH.&#10;state (s): List only disks in this state.&#10;match (s): List only disks whose name, id or serial number contains this text (case-insensitive).&#10;after (s): The page token from the previous answer.&#10;limit (x): The maximum number of records to return, 1 to 500.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="disks" type="aa{sv}" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="DiskView: A disk of a storage host, enrolled or not.&#10;id (s): The disk's id; empty if the disk is not enrolled.&#10;node (s): The node that the disk is in.&#10;path (s): The disk's persistent device name.&#10;serial (s): The disk's serial number; empty if it has none.&#10;size_bytes (t): The disk's size.&#10;free_bytes (t): The free space for volumes; 0 if the disk is not enrolled.&#10;state (s): enrolling, online, failing (SMART predicts a failure), draining (its data is moved to other disks, then it is retired), missing, failed, unreachable (its node is), refused (not enrolled because it holds data), unknown (its host has not looked yet), unseen (known only from other disks since the manager's database was rebuilt), or candidate (not enrolled).&#10;message (s): Human-readable state details. For a candidate: what is on the disk, which only the option wipe overwrites, or why the disk was not enrolled although it matches auto_enroll.&#10;volumes (as): The names of the volumes that have legs on the disk, as the manager knows them.&#10;smart (a{sv}, SmartView): The disk's SMART data; none until it was first read.&#10;device (s): The kernel's current name for the disk, such as /dev/nvme0n1, which may change at the next boot; empty if the disk is not there.&#10;sector_bytes (t): The size of the disk's logical sectors; 0 if unknown.&#10;zeroed_bytes (t): The part of the free space that is known to be zeroed, so that new volumes can use it at once. Updated about once a minute.&#10;zeroing (s): The state of the background zeroing of the free space: running, waiting (for the disk to become idle), done, failed or off; empty if the disk is not enrolled, absent or unreachable.&#10;disk_class (s): The disk's class, such as ssd or hdd; empty if it has none.&#10;flush_us (x): The time for a 4 KiB write and a flush, in microseconds, measured once; 0 if unknown.&#10;slow_flush (b): Whether flushing the disk's write cache limits the speed of write-through volumes.&#10;in_use (b): Whether something else uses a candidate, so that it cannot be enrolled.&#10;&#10;SmartView: The SMART data of a disk, as last read. Values that the disk does not report are missing.&#10;health (s, one of passed, failing, unknown): The disk's own overall assessment.&#10;reason (s): Why the health is failing or unknown.&#10;model (s): The disk's model name.&#10;read (t, microseconds since 1970): When these values were first read; 0 if unknown.&#10;reallocated (x): The number of reallocated sectors.&#10;pending (x): The number of unreadable sectors that wait for reallocation.&#10;media_errors (x): The number of errors in which data could not be read or written.&#10;wear_percent (x): The used share of the rated life; may exceed 100.&#10;spare_percent (x): The remaining share of the spare blocks.&#10;temperature_c (x): The temperature in degrees Celsius.&#10;power_on_h (x): The hours that the disk has been powered on.&#10;warnings (as): Warnings of the manager about these values, as sentences." />
      </arg>
      <arg name="next" type="s" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The token of the next page; empty after the last one." />
      </arg>
    </method>
    <method name="ListVolumes">
      <annotation name="org.gtk.GDBus.DocString" value="Returns a page of the volumes, or one volume. Errors: NotFound." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="volume (s): Select the volume with this name or id.&#10;match (s): List only volumes whose name contains this text (case-insensitive).&#10;head (s): List only volumes attached to this node.&#10;unwell (b): List only volumes that are not redundant, or have errors such as lost blocks.&#10;attached (b): List only attached volumes.&#10;detached (b): List only detached volumes.&#10;unwell_first (b): List degraded and unavailable volumes first.&#10;brief (b): Omit segments and snapshots.&#10;sort (s): The sort key; health sorts the worst first. Excludes unwell_first.&#10;descending (b): Reverse the sort order.&#10;with_backups (b): List only volumes that have a backup schedule or result.&#10;labels (as): List only volumes with this label: KEY=VALUE, or KEY for any value. All must match.&#10;snapshot (s): List only volumes that have a snapshot with this name, other than a scheduled one.&#10;served (b): List only volumes that are served: as a mount, a share, an iSCSI export or a part of an object store.&#10;away (b): List only the main volumes of services that are away from their home.&#10;after (s): The page token from the previous answer.&#10;limit (x): The maximum number of records to return, 1 to 500.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="volumes" type="aa{sv}" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="VolumeView: A volume of the cluster.&#10;id (s): The volume's id, 24 hexadecimal digits.&#10;name (s): The volume's name, as in /dev/vastsky/NAME.&#10;size_bytes (t): The volume's usable size, as requested.&#10;copies (x): The number of legs of each segment. They are complete copies only without parity.&#10;layout (s, one of raid1, mirror, linear, raid5, raid6): How the data is distributed over the legs.&#10;state (s, one of creating, available): Whether the volume can be attached.&#10;health (s): redundant (also for a healthy volume with one copy), degraded, rebuilding, stalled (writes wait), unavailable, or unknown (its head has not reported; or its last head was fenced, or could not be fenced, and no other head has checked the legs since).&#10;head (s): The node that the volume is attached to; empty if it is detached.&#10;standby (as): The heads that take the volume over if its own fails, in order of preference.&#10;attachment (s, one of fencing, attaching, attached, detaching, unfenced): The progress of the attachment; none while the volume is detached. unfenced means that no head should have the volume, but its last head may still write to it.&#10;device (s): The volume's device on its head, such as /dev/vastsky/data; empty while detached.&#10;message (s): Why the volume is unhealthy. For a detached volume also the head that repairs it.&#10;segments (aa{sv}, SegmentView): The volume's segments, in order.&#10;scrubbed (a{sv}, ScrubResult): The result of the last scrub; none before the first.&#10;lost_ranges (aa{sv}, LostRange): The first 64 ranges that are known to be unreadable on all copies.&#10;sector_bytes (t): The size of the device's logical sectors, which never changes; 0 if unknown.&#10;created (t, microseconds since 1970): When the volume was created; 0 if unknown.&#10;transport (s, one of nbd, iscsi, nvme): How the volume's head reaches its legs on other hosts.&#10;initiators (as): The iSCSI initiators that may connect to the volume; empty without an iSCSI export.&#10;thin (b): Whether the volume is thinly provisioned.&#10;snapshots (aa{sv}, SnapshotView): The volume's snapshots, the oldest first.&#10;space_bytes (t): The data size of the volume's thin pool; 0 if the volume is neither thin nor has snapshots, and while it is detached.&#10;space_used_bytes (t): The used part of the thin pool, including deleted files that were not trimmed.&#10;snapshot_every_s (d): The interval between scheduled snapshots; 0 if there is no schedule.&#10;snapshot_keep (x): How many scheduled snapshots are kept.&#10;served_address (s): The volume's first floating address, with its prefix length; empty if it has none.&#10;service (a{sv}, ServiceView): The volume's services; none if it is not served.&#10;backups (aa{sv}, BackupStatus): The volume's backup schedules and last results, for each target.&#10;data_legs (x): With parity: the number of data legs, as in 3+1; else 0. During a change, the new number.&#10;parity_legs (x): 1 for raid5, 2 for raid6, else 0.&#10;auto_legs (b): Whether the volume gets another leg when a storage host is added.&#10;journals (aa{sv}, SegmentView): The mirrored write journals of the segments with parity.&#10;raw_bytes (t): The space that the volume occupies on the disks, including journals; 0 if unknown.&#10;tolerated_failures (x): How many more storage hosts may fail without loss of data.&#10;clone_pending (b): Whether the volume is a clone whose snapshot does not exist yet. It may then still include later writes to its source. Also true while a thin clone or a compaction is being prepared.&#10;clone_obstacle (s): The fault of the source that keeps a pending clone from getting its snapshot, if any.&#10;labels (as): The volume's labels, each KEY or KEY=VALUE, sorted by key.&#10;for_guest (b): Whether the volume is the disk of a virtual machine, whose contents its head ignores.&#10;exported (b): Whether the volume was an iSCSI export, or is a copy of one. Its head ignores its contents, as it does those of a current export.&#10;disk_class (s): The class of the disks that should store the volume; empty for any disk.&#10;outside_class (b): Whether some legs are on disks of another class.&#10;local_copy (b): Whether the volume should have a copy on its head.&#10;local_copy_note (s): Why its head has no complete copy although it should; otherwise empty.&#10;key_id (s): The id of the key that unlocks the volume; empty unless it is encrypted at rest.&#10;cache (s, one of write-through, write-back): The requested cache mode.&#10;cache_note (s): Where and why the legs use another mode; empty if they do not.&#10;shared (b): Whether several hosts may attach the volume.&#10;users (aa{sv}, UserView): The hosts that have the device of a shared volume. Its head need not be one of them.&#10;origin (a{sv}, OriginView): Set for a standby volume and an incomplete restore, neither of which can be attached.&#10;reclaimable_bytes (t): An estimate of the space per copy that compaction would return; 0 if it is little, and for a detached thin volume.&#10;deleting (b): Whether the volume was deleted, and remains only for its snapshots and clones.&#10;identity (s): The id under which it is backed up. Unlike id, it survives compaction and replacement.&#10;protected (b): Whether deleting, rolling back, replacing and overwriting it are refused.&#10;policies (aa{sv}, PolicySetting): The settings that come from policies, unless they were changed since.&#10;stopped (b): Whether it is offline until the stopped cluster starts. attachment is then fencing.&#10;errors (aa{sv}, Problem): The errors that health does not express, such as lost blocks or a split brain. A volume is healthy if it is redundant and has none.&#10;follows (s): The name of the main volume that this one follows; empty for none.&#10;followers (as): The names of the volumes that follow this one, in order.&#10;home (s): The head that an administrator has chosen last for the service, by attaching or moving it. Empty for a follower, and for a volume that is detached or not served.&#10;home_obstacle (s): Why a service that is away from its home cannot return now; otherwise empty.&#10;moved (t, microseconds since 1970): When the volume last changed its head; 0 if it has not since it was attached.&#10;move_cause (s): The cause of that move, such as host1 was unreachable.&#10;failback (b): Whether the service returns to its home automatically.&#10;failback_note (s): What the failback of a service that is away waits for; otherwise empty.&#10;target (s): The name of the iSCSI target of which the volume is a LUN; empty for none.&#10;lun (x): Its LUN number; none unless it is exported, or the number was chosen.&#10;serial (s): The serial number that iSCSI initiators see; empty unless it is exported, or has been set.&#10;wwid (s): Its WWID, as multipathd shows it on an initiator; empty unless it is exported.&#10;&#10;SegmentView: A part of a volume, or a journal, with its own legs.&#10;index (x): The segment's number, from 0. Journals are numbered from 5000.&#10;length_bytes (t): The segment's length.&#10;legs (aa{sv}, LegView): The segment's legs. During a layout change, the new or the former legs follow.&#10;data_legs (x): With parity: how many of the legs are needed to read and write; else 0.&#10;parity_legs (x): With parity: how many of the legs may be lost; else 0.&#10;journal (x): With parity: the index of the segment's journal; else 0.&#10;kept (aa{sv}, KeptLegView): The replaced legs that are kept until their replacements are in sync, oldest first.&#10;&#10;LegView: One copy of a segment, or with parity its share of the data and parity.&#10;node (s): The node that has the leg's disk.&#10;disk_path (s): The persistent device name of the leg's disk.&#10;state (s, one of in-sync, behind, rebuilding, joining, failed): Whether the leg holds all acknowledged writes.&#10;condition (s): The leg's condition on the head: active, recovering, held (writes wait for it), out (not used) or absent (not connected); empty if the head has not reported it.&#10;reachable (b): Whether the leg's disk is in service and its node online.&#10;done_bytes (t): The resynced part of the leg while it is being rebuilt, else 0.&#10;total_bytes (t): The total to resync while the leg is being rebuilt, else 0.&#10;offset_bytes (t): Where the leg begins on its disk.&#10;write_back (b): Whether its storage host acknowledges writes before they are flushed.&#10;&#10;KeptLegView: A replaced leg that has not been wiped yet. It lacks the writes since it was lost.&#10;node (s): The node that has its disk.&#10;disk_path (s): The persistent device name of its disk.&#10;offset_bytes (t): Where it begins on its disk.&#10;length_bytes (t): The space that it occupies.&#10;&#10;ScrubResult: The result of a completed scrub.&#10;ended (t, microseconds since 1970): When the scrub ended.&#10;checked_bytes (t): How much was compared.&#10;repaired_bytes (t): How much differed and was repaired.&#10;undecided_bytes (t): How much differed without a majority of equal copies.&#10;skipped (ax): The numbers of the segments that were skipped.&#10;message (s): The result as a sentence.&#10;&#10;LostRange: A range that no copy can read. Reading it fails until it is overwritten.&#10;place (s, one of volume, snapshot, encryption-header, pool-data, pool-metadata): What the offset refers to. pool-data may be unused; attach the volume to locate it.&#10;snapshot (s): The snapshot's name, if the range is in one.&#10;offset_bytes (t): Its start.&#10;length_bytes (t): Its length.&#10;&#10;SnapshotView: A point-in-time copy of a volume.&#10;name (s): The snapshot's name, which follows the volume's and an @.&#10;size_bytes (t): The size of the volume at that time.&#10;made (t, microseconds since 1970): The time of its contents; while it is pending, the time of the request.&#10;automatic (b): Whether the volume's schedule created it, and will delete it.&#10;device (s): Its device on the volume's head, such as /dev/vastsky/data@monday; empty if it has none.&#10;number (x): Its number in the volume. No later snapshot of the volume gets the same.&#10;content (s): Identifies its contents: equal for a snapshot and its imported copies.&#10;pending (b): Whether it does not exist yet. It then includes writes until it is created.&#10;&#10;ServiceView: The services that follow a volume from head to head.&#10;kind (s, one of iscsi, mount, share, store): How the volume is served.&#10;state (s, one of stopped, starting, serving, stalled, paused, failed, unknown): stopped while the volume is detached, stalled while its address is withdrawn because writes wait, paused while its head neither starts nor watches the units, and unknown while its head is unreachable.&#10;address (s): The first floating address with its prefix length; empty if there is none.&#10;gateway (s): The services' default gateway; empty for the head's.&#10;mount_point (s): Where the head mounts the volume; empty for iSCSI.&#10;owner (s): The user who owns the mount point; empty if the head leaves it unchanged.&#10;units (as): The systemd services that run while the volume is mounted.&#10;clients (x): The number of iSCSI initiators, or of addresses with a TCP connection to the floating address.&#10;problem (s): Which step has failed, and why.&#10;host_network (b): Whether a mount's units use the head's network even with a floating address.&#10;mount_options (as): The mount options that were chosen; nosuid and nodev are always set.&#10;undone (s): Why the last change of the settings was undone; empty if it was not.&#10;restarts (x): How often systemd or the head has restarted the running services in the last hour, on the present head. None if the head does not report it.&#10;restarted (t, microseconds since 1970): The time of the last of these restarts; 0 if there was none.&#10;restart_cause (s): Its cause.&#10;pending_unit (s): The unit that the head is waiting for, if a start or stop takes more than ten seconds.&#10;paused (b): Whether the service is paused, whatever its state is.&#10;further_addresses (as): The floating addresses after address.&#10;&#10;BackupStatus: The schedule and the last results of a volume's backups to one target.&#10;target (s): The target's name.&#10;every_s (d): The interval between scheduled backups; 0 if there is no schedule.&#10;at (s): The schedule's time of day, as HH:MM; empty if it has none.&#10;time_zone (s): The time zone of at; empty for UTC.&#10;keep_last (x): How many of the latest scheduled backups are kept. If all keep members are 0, all are.&#10;keep_hourly (x): For how many hours the last backup is kept.&#10;keep_daily (x): For how many days the last backup is kept.&#10;keep_weekly (x): For how many weeks the last backup is kept.&#10;keep_monthly (x): For how many months the last backup is kept.&#10;keep_yearly (x): For how many years the last backup is kept.&#10;next (t, microseconds since 1970): When the next scheduled backup or retry is due; 0 if there is no schedule.&#10;late (b): Whether a scheduled backup is overdue by its interval, limited to between 1 and 12 hours.&#10;job (s): The id of the running backup job; empty if there is none.&#10;last_backup (s): The name of the last complete backup; empty if there is none.&#10;last_success (t, microseconds since 1970): The time of that backup's contents; 0 if there is none.&#10;added_bytes (t): How much that backup added to the target.&#10;incremental (b): Whether the next backup will read only changed blocks.&#10;failures (x): How many backups have failed since the last complete one.&#10;failed (t, microseconds since 1970): When the last of them failed; 0 if failures is 0.&#10;error (s): Why it failed.&#10;verified (t, microseconds since 1970): When all backups were last verified in full; 0 if never.&#10;damage (s): The damage that a check has found; empty if there is none.&#10;prune_error (s): Why expired backups were not removed or their space was not freed; empty if they were.&#10;full_every_s (d): The interval after which a backup reads all data again.&#10;last_full (t, microseconds since 1970): When a backup last read all data; 0 if it is not known.&#10;weekday (s): The day of at, such as Sun, if the interval is whole weeks.&#10;&#10;UserView: A host that uses a shared volume.&#10;node (s): The host.&#10;state (s): attaching, attached, waiting (its I/O is queued), unreachable or detaching.&#10;message (s): What it waits for.&#10;&#10;OriginView: The backups from which a standby volume or an incomplete restore is written.&#10;target (s): The target's name.&#10;volume_id (s): The id of the original volume.&#10;every_s (d): The interval between updates; 0 if there are none.&#10;backup (s): The backup that the volume equals; empty until the first restore has completed.&#10;made (t, microseconds since 1970): The time of that backup's contents.&#10;late (b): Whether that backup is older than two intervals and an hour.&#10;error (s): Why the last update failed; empty if it did not.&#10;&#10;PolicySetting: A setting that a volume has received from a policy, or should have.&#10;setting (s): snapshots, backups, standby or protected.&#10;policy (s): The policy's name.&#10;error (s): Why the setting was not applied, or only in part; otherwise empty.&#10;&#10;Problem: A current problem that an administrator should know about.&#10;kind (s): The kind of problem, as a fixed identifier; vastskyd(8) lists them.&#10;severity (s, one of info, warning, error): How serious the problem is; info if nothing has to be done.&#10;message (s): A human-readable description of the problem.&#10;hint (s): The suggested action; empty if the message includes it, or if no action is needed.&#10;subject_type (s, one of cluster, node, disk, volume): What the problem is about.&#10;subject (s): The id of that node, disk or volume; empty for the cluster.&#10;about (s): The subject's display name.&#10;volumes (x): How many volumes lack legs because of this problem alone. They are not listed.&#10;rebuild_start (t, microseconds since 1970): For an unreachable node: when its legs start, or started, to be rebuilt; else 0.&#10;reached_by (s): For an unreachable node: a host that still reaches it, or empty.&#10;cause (s): An opaque value that events and problems of one kind share if they have the same cause; empty if that is unknown." />
      </arg>
      <arg name="next" type="s" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The token of the next page; empty after the last one." />
      </arg>
    </method>
    <method name="ListVolumeNames">
      <annotation name="org.gtk.GDBus.DocString" value="Returns a page of the volumes' names and sizes. Much faster than ListVolumes." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="prefix (s): List only volumes whose name begins with this text.&#10;labels (as): List only volumes with this label: KEY=VALUE, or KEY for any value. All must match.&#10;with_snapshots (b): Include the names of their snapshots.&#10;after (s): The page token from the previous answer.&#10;limit (x): The maximum number of records to return, 1 to 500.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="volumes" type="aa{sv}" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="VolumeName: A volume's name and size.&#10;id (s): The volume's id.&#10;name (s): The volume's name.&#10;size_bytes (t): The volume's usable size.&#10;snapshots (as): The names of its snapshots if they were requested, the oldest first.&#10;last_backups (as): The name of its latest backup on each target." />
      </arg>
      <arg name="next" type="s" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The token of the next page; empty after the last one." />
      </arg>
    </method>
    <method name="CountVolumes">
      <annotation name="org.gtk.GDBus.DocString" value="Returns the numbers of all, unhealthy, attached and detached volumes. Errors: NotFound." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="match (s): Count only volumes whose name contains this text (case-insensitive).&#10;head (s): Count only volumes attached to this node.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="answer" type="a{sv}" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="VolumeCounts: How many volumes there are.&#10;all (x): The number of matching volumes.&#10;unwell (x): The number of those volumes that are not redundant, or have errors.&#10;attached (x): The number that are attached to a head.&#10;detached (x): The number that are detached.&#10;served (x): The number that are served." />
      </arg>
    </method>
    <method name="GetLoad">
      <annotation name="org.gtk.GDBus.DocString" value="Measures the I/O load of all volumes, disks and nodes for one second." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="sort (s): Sort by this measure of load, highest first.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="answer" type="a{sv}" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="ClusterLoad: The current I/O load, highest first. What could not be measured is omitted.&#10;volumes (aa{sv}, Load): The attached volumes, at most 5,000. A shared volume includes all its users.&#10;disks (aa{sv}, Load): The enrolled disks, at most 5,000, including rebuilds, scrubs and zeroing.&#10;heads (aa{sv}, Load): The total of each node's volumes.&#10;storage (aa{sv}, Load): The total of each node's disks.&#10;unknown (as): A message for each node that has not measured its load.&#10;&#10;Load: The I/O of a volume, a disk or a node during one second.&#10;id (s): The id of the volume, disk or node.&#10;name (s): Its name; for a disk, its path.&#10;node (s): The node that has measured it.&#10;iops (x): The completed reads and writes per second.&#10;rate_bytes (t): The amount of data read and written per second.&#10;write_rate_bytes (t): The written part of rate_bytes.&#10;latency_s (d): The mean time that a request took; none if no request completed." />
      </arg>
    </method>
    <method name="ListJobs">
      <annotation name="org.gtk.GDBus.DocString" value="Returns a page of the jobs, running and finished, oldest first." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="running (b): List only running jobs.&#10;after (s): The page token from the previous answer.&#10;limit (x): The maximum number of records to return, 1 to 500.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="jobs" type="aa{sv}" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="Job: A long-running operation.&#10;id (s): The job's id, 16 hexadecimal digits.&#10;kind (s, one of enrol, retire, create, delete, attach, detach, rebuild, scrub, salvage, change, rebalance, relocate, grow, snapshot, clone, compact, maintain, share, store, revoke, drain, manage, node, target, backup, restore, promote, verify, prune): The operation; a failover is an attach.&#10;subject (s): The id of the volume, disk or node that the job works on.&#10;about (s): The name of the volume, snapshot, disk or node that the job works on.&#10;state (s, one of running, done, failed): Whether the job is running, has succeeded or has failed.&#10;started (t, microseconds since 1970): When the job started.&#10;ended (t, microseconds since 1970): When the job ended; 0 while it is running.&#10;done_bytes (t): How much of total_bytes is done.&#10;total_bytes (t): The size of the work; 0 if unknown.&#10;message (s): What a running job is doing or waiting for; the result or the error of an ended job.&#10;error_code (s): The name of the error with which the job failed, as in org.vastsky.Vastsky1(5), ERRORS; empty if it did not fail.&#10;hint (s): Advice on how to resolve the error, or how to avoid a long wait; may be empty.&#10;segment (x): The number of the segment that a rebuild restores, else -1.&#10;extent (s): The id of the extent that a rebuild writes, else empty.&#10;started_by (s): The user who started the job, such as root on head1 or uid 1000 on head2; empty if the cluster started it.&#10;rate_bytes (t): The average number of bytes per second, or the recent one while space is zeroed; 0 if unknown.&#10;expected_end (t, microseconds since 1970): When the job will end at that rate; 0 if unknown.&#10;node (s): The node that is added to or removed from the users of a shared volume, else empty.&#10;waiting (b): Whether the message of a running job says what it waits for.&#10;commands (as): After a restore: the lines of a shell script that gives the new volumes the services, schedules and other settings of their originals. Empty if the backup does not record any." />
      </arg>
      <arg name="next" type="s" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The token of the next page; empty after the last one." />
      </arg>
    </method>
    <method name="ListEvents">
      <annotation name="org.gtk.GDBus.DocString" value="Returns the newest events, oldest first." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="after (x): List only events with a higher number.&#10;limit (x): The maximum number of events to return.&#10;before (x): List only events with a lower number; 0 for no limit.&#10;subject (s): List only events about the node, disk or volume with this name or id.&#10;severity (s): List only events of at least this severity.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="events" type="aa{sv}" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="Event: An entry of the cluster's event log.&#10;number (x): The event's sequence number.&#10;time (t, microseconds since 1970): When the event happened.&#10;severity (s, one of info, warning, error): How serious the event is.&#10;kind (s): The kind of event, as a fixed identifier.&#10;subject (s): The id of the object that the event is about.&#10;message (s): A human-readable description of the event.&#10;user (s): The user whose request recorded the event, such as root on head1; otherwise empty.&#10;cause (s): An opaque value that events and problems of one kind share if they have the same cause; empty if that is unknown." />
      </arg>
    </method>
    <method name="GetRevision">
      <annotation name="org.gtk.GDBus.DocString" value="Returns a number that changes whenever the cluster state changes. With wait_s, waits until the revision differs from known." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="known (x): The revision last seen by the caller.&#10;wait_s (d): The maximum wait for a different revision in seconds, up to 30.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="revision" type="x" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="A number that changes whenever the cluster state changes; 0 if the manager does not report it." />
      </arg>
    </method>
    <method name="Subscribe">
      <annotation name="org.gtk.GDBus.DocString" value="Enables the Changed signal until Unsubscribe is called or the caller disconnects." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
    </method>
    <method name="Unsubscribe">
      <annotation name="org.gtk.GDBus.DocString" value="Cancels the caller's subscription." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
    </method>
    <method name="GetNode">
      <annotation name="org.gtk.GDBus.DocString" value="Returns the path of a node. Errors: NotFound." />
      <arg name="node" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="Select the node with this name." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="object" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The object's path." />
      </arg>
    </method>
    <method name="GetDisk">
      <annotation name="org.gtk.GDBus.DocString" value="Returns the path of a disk. Errors: NotFound." />
      <arg name="disk" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="Select the disk with this id or NODE:PATH." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="object" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The object's path." />
      </arg>
    </method>
    <method name="GetVolume">
      <annotation name="org.gtk.GDBus.DocString" value="Returns the path of a volume. Errors: NotFound." />
      <arg name="volume" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="Select the volume with this name or id." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="object" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The object's path." />
      </arg>
    </method>
    <method name="GetJob">
      <annotation name="org.gtk.GDBus.DocString" value="Returns the path of a job. Errors: NotFound." />
      <arg name="job" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The job's id." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="object" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The object's path." />
      </arg>
    </method>
    <method name="ExplainPlacement">
      <annotation name="org.gtk.GDBus.DocString" value="Reports whether a volume of this size would fit, with the reason for each disk." />
      <arg name="size_bytes" type="t" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The size of the planned volume in bytes." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="copies (x): Its number of copies. Omit it for the cluster's default.&#10;layout (s): Its layout.&#10;legs (x): With parity: its number of legs; 0 uses all hosts.&#10;disk_class (s): Consider only disks of this class.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="answer" type="a{sv}" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="Placement: Whether a volume would fit, and why.&#10;fits (b): Whether the volume fits.&#10;reason (s): A sentence on the result; if the volume does not fit, it says what is missing.&#10;hint (s): What to do if the volume does not fit.&#10;disks (aa{sv}, DiskVerdict): All enrolled disks.&#10;largest_bytes (t): The largest size that fits now with the same layout and number of legs; 0 if none does.&#10;data_legs (x): With parity: the number of data legs; else 0.&#10;parity_legs (x): With parity: the number of parity legs; else 0.&#10;raw_bytes (t): The space that the volume would occupy, including journals; 0 if it does not fit.&#10;tolerated_failures (x): How many storage hosts could fail without loss of data; none if the volume does not fit.&#10;&#10;DiskVerdict: How much of a volume could be placed on one disk.&#10;disk (s): The disk's id.&#10;node (s): The node that the disk is in.&#10;path (s): The disk's persistent device name.&#10;takes_bytes (t): How much of the volume would be placed on the disk.&#10;free_bytes (t): The disk's free space for volumes.&#10;largest_bytes (t): The largest contiguous part of the free space.&#10;reason (s): Why the disk would be used or not." />
      </arg>
    </method>
    <method name="PlanRebalance">
      <annotation name="org.gtk.GDBus.DocString" value="Estimates what Rebalance would move." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="answer" type="a{sv}" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="RebalancePlan: An estimate of what rebalancing would move.&#10;legs (x): The number of legs that would move.&#10;copied_bytes (t): How much would be copied. With parity, that is a leg's whole segment.&#10;complete (b): False if the cluster is too large to examine at once, so that more may move.&#10;notes (as): The volumes and hosts that were left out, and why, as sentences.&#10;message (s): The estimate as a sentence." />
      </arg>
    </method>
    <method name="Rebalance">
      <annotation name="org.gtk.GDBus.DocString" value="Moves legs from full disks to empty ones, and into the class of their volume. Returns the running job if there is one. Errors: Conflict. polkit: org.vastsky.vastsky1.change-cluster." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="job" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The job's object path; / for a dry run." />
      </arg>
    </method>
    <method name="CreateVolume">
      <annotation name="org.gtk.GDBus.DocString" value="Creates a volume. The job completes when the volume can be attached. Errors: Conflict, Exists, NoSpace, NotFound. polkit: org.vastsky.vastsky1.create-volume." />
      <arg name="name" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The volume's name. Its device will be /dev/vastsky/NAME." />
      </arg>
      <arg name="size_bytes" type="t" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The size in bytes: at least 8 MiB, rounded up to a whole MiB. With for_guest: at least 64 KiB, rounded up to 512 bytes." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="copies (x): The number of copies (replicas), each on a different host or disk. Not with parity; omit it, or pass 0, for the cluster's default.&#10;layout (s): How the data is protected: raid1 mirrors it with md, mirror with device-mapper (for heads without md), raid5 and raid6 stripe it with one or two parity legs, and linear is a single copy without redundancy.&#10;standby (as): Heads to fail over to, in order of preference; any for all suitable heads.&#10;transport (s): The protocol that heads use to reach remote legs. Only nbd supports encryption. Omit it for the cluster's default.&#10;thin (b): Use thin provisioning: allocate part of the size now, and more as data is written.&#10;labels (as): A label for the volume: KEY or KEY=VALUE.&#10;for_guest (b): Create the disk of a virtual machine: it has 512-byte sectors and exactly the requested size, and its head does not activate the LVM volumes or RAID arrays on it.&#10;encrypt (b): Encrypt the volume at rest with the cluster's key. This cannot be changed later.&#10;legs (x): With parity: the number of legs, each on a different host. 0 uses all hosts.&#10;auto_legs (b): With parity: use all hosts, and add a leg when a host is added.&#10;disk_class (s): Store the volume only on disks of this class.&#10;local_copy (b): Move one copy to the volume's head once it has been attached there for ten minutes.&#10;near (s): Store one copy on this node, as far as it has space.&#10;cache (s): With write-through, every acknowledged write is durable. With write-back, only flushed writes are, as on a local disk. Omit it for the cluster's default.&#10;shared (b): Allow several hosts to attach the volume, and its head to change under I/O.&#10;protected (b): Refuse to delete, roll back, replace or overwrite the volume.&#10;follow (s): The main volume, with which this one attaches, moves, fails over and is backed up. The followers of an iSCSI export are its further LUNs.&#10;lun (x): The volume's LUN number in an iSCSI export, from 0 to 255. By default, a main volume has 0, and a follower gets the lowest free number.&#10;serial (s): The serial number that iSCSI initiators see, by default the volume's id. Its first 25 hexadecimal digits determine the WWID.&#10;dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="job" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The job's object path; / for a dry run." />
      </arg>
    </method>
    <method name="CreateSnapshotGroup">
      <annotation name="org.gtk.GDBus.DocString" value="Creates snapshots of several volumes at one instant. If the job fails, none is kept. Errors: Conflict, Exists, NoSpace, NotFound. polkit: org.vastsky.vastsky1.change-volume." />
      <arg name="volumes" type="as" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="Up to 32 volumes, including their followers. The attached ones must have the same head." />
      </arg>
      <arg name="snapshot" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The name of each snapshot; empty for the current UTC time." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="job" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The job's object path; / for a dry run." />
      </arg>
    </method>
    <method name="CreatePolicy">
      <annotation name="org.gtk.GDBus.DocString" value="Creates or replaces a policy for new volumes. Errors: Conflict, Exists, NotFound. polkit: org.vastsky.vastsky1.change-cluster." />
      <arg name="policy" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The policy. Only its name is required." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="replace (b): Replace the policy with this name, and all its settings.&#10;dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
    </method>
    <method name="DeletePolicy">
      <annotation name="org.gtk.GDBus.DocString" value="Deletes a policy. Volumes keep their settings. Errors: NotFound. polkit: org.vastsky.vastsky1.change-cluster." />
      <arg name="name" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The policy's name." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
    </method>
    <method name="ListPolicies">
      <annotation name="org.gtk.GDBus.DocString" value="Returns the policies, by precedence." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="policies" type="aa{sv}" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="VolumePolicy: Settings for new volumes. Those that it omits come from other policies.&#10;name (s): The policy's name.&#10;labels (as): Apply only to volumes with this label: KEY=VALUE, or KEY for any value.&#10;snapshot_every_s (d): The interval between scheduled snapshots; 0 for no schedule.&#10;snapshot_keep (x): The number of scheduled snapshots to keep.&#10;backup_every_s (d): The interval between scheduled backups; 0 for no schedule.&#10;target (s): The target of the backups. Empty for the cluster's only target.&#10;at (s): The time of the backups, as HH:MM, or as Sun 02:00 if the interval is whole weeks.&#10;time_zone (s): The time zone of that time, such as Europe/Berlin. Empty for UTC.&#10;keep_last (x): The number of latest backups to keep.&#10;keep_hourly (x): The number of hourly backups to keep.&#10;keep_daily (x): The number of daily backups to keep.&#10;keep_weekly (x): The number of weekly backups to keep.&#10;keep_monthly (x): The number of monthly backups to keep.&#10;keep_yearly (x): The number of yearly backups to keep.&#10;standby (as): Heads to fail over to, in order of preference; any for all suitable heads.&#10;protected (b): Whether the volumes are protected against deletion." />
      </arg>
    </method>
    <method name="GetConfiguration">
      <annotation name="org.gtk.GDBus.DocString" value="Returns the cluster's configuration as a shell script of vastskyctl commands, without secrets. The limit counts volumes." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="after (s): The page token from the previous answer.&#10;limit (x): The maximum number of records to return, 1 to 500.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="lines" type="as" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The commands and comments of the script, without line breaks." />
      </arg>
      <arg name="next" type="s" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The token of the next page; empty after the last one." />
      </arg>
    </method>
    <method name="ListShares">
      <annotation name="org.gtk.GDBus.DocString" value="Returns a page of the shares, ordered by name, or one share. Errors: NotFound." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="share (s): Select the share with this name or volume id.&#10;after (s): The page token from the previous answer.&#10;limit (x): The maximum number of records to return, 1 to 500.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="shares" type="aa{sv}" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="ShareView: A volume that is served over NFS or SMB.&#10;id (s): The id of the share's volume.&#10;name (s): The name of the share and of its volume.&#10;size_bytes (t): The size of the volume.&#10;health (s): The health of the volume, as in VolumeView.&#10;state (s, one of stopped, starting, serving, stalled, paused, failed, unknown): Whether clients are served, as in ServiceView.&#10;message (s): Why the share is not serving, or its volume is unhealthy; otherwise empty.&#10;address (s): The first floating address with its prefix length.&#10;gateway (s): The router for clients in other networks; empty for the head's gateway.&#10;head (s): The node that has the volume; empty if it is detached.&#10;standby (as): The other heads that can take over, in order of preference.&#10;nfs (aa{sv}, NfsAccess): The networks that may use NFS; empty if NFS is off.&#10;smb (b): Whether SMB is on.&#10;users (aa{sv}, ShareUserView): The SMB users, sorted by name.&#10;clients (x): The number of client addresses that have a TCP connection to the share.&#10;nfs_source (s): What NFS clients mount, such as 192.0.2.10:/docs; empty if NFS is off.&#10;smb_source (s): What SMB clients mount, such as //192.0.2.10/docs; empty if SMB is off.&#10;used_bytes (t): The used space of the file system, as in df(1).&#10;free_bytes (t): Its available space. Both are 0 if they are unknown, as while it is not mounted.&#10;time_machine (b): Whether Macs can use the share for Time Machine.&#10;domain (a{sv}, ShareDomain): The domain whose users can log in, if any.&#10;errors (aa{sv}, Problem): The errors of the volume, as in VolumeView.&#10;path (s): The path that NFS clients mount.&#10;further_addresses (as): The floating addresses after address.&#10;follows (s): For a further export: the share whose addresses, users and clients these are.&#10;followers (as): The names of its further exports.&#10;units (as): The systemd units that run beside its servers.&#10;&#10;NfsAccess: A network whose clients may mount a share over NFS.&#10;network (s): An IP network such as 192.0.2.0/24. The longest matching prefix applies to a client.&#10;read_only (b): Whether its clients may only read.&#10;root_squash (b): Whether root on its clients is mapped to the user nobody.&#10;all_squash (b): Whether all users are mapped to nobody.&#10;insecure (b): Whether clients may use source ports above 1023, which need no privileges.&#10;&#10;ShareUserView: An SMB user of a share.&#10;name (s): The user's name, in lower case.&#10;uid (x): The numeric owner of the user's files.&#10;read_only (b): Whether the user may only read.&#10;&#10;ShareDomain: A share's membership in an Active Directory domain.&#10;name (s): The domain's DNS name.&#10;workgroup (s): Its short (NetBIOS) name.&#10;host (s): The share's DNS name, which clients must use for Kerberos.&#10;dns (as): The share's DNS servers.&#10;&#10;Problem: A current problem that an administrator should know about.&#10;kind (s): The kind of problem, as a fixed identifier; vastskyd(8) lists them.&#10;severity (s, one of info, warning, error): How serious the problem is; info if nothing has to be done.&#10;message (s): A human-readable description of the problem.&#10;hint (s): The suggested action; empty if the message includes it, or if no action is needed.&#10;subject_type (s, one of cluster, node, disk, volume): What the problem is about.&#10;subject (s): The id of that node, disk or volume; empty for the cluster.&#10;about (s): The subject's display name.&#10;volumes (x): How many volumes lack legs because of this problem alone. They are not listed.&#10;rebuild_start (t, microseconds since 1970): For an unreachable node: when its legs start, or started, to be rebuilt; else 0.&#10;reached_by (s): For an unreachable node: a host that still reaches it, or empty.&#10;cause (s): An opaque value that events and problems of one kind share if they have the same cause; empty if that is unknown." />
      </arg>
      <arg name="next" type="s" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The token of the next page; empty after the last one." />
      </arg>
    </method>
    <method name="CreateShare">
      <annotation name="org.gtk.GDBus.DocString" value="Creates a volume with an ext4 file system, and serves it over NFS, SMB or both. The job completes when clients can mount it. Errors: Conflict, Exists, NoSpace, NotFound, Unreachable. polkit: org.vastsky.vastsky1.manage-shares." />
      <arg name="name" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The name of the share and of its volume." />
      </arg>
      <arg name="size_bytes" type="t" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The size in bytes: at least 8 MiB, rounded up to a whole MiB." />
      </arg>
      <arg name="address" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The floating IP address that clients mount, with its prefix length, such as 192.0.2.10/24. All of the share's heads need an interface in that network. Empty with follow." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="copies (x): The number of copies (replicas), each on a different host or disk. Omit it for the cluster's default.&#10;layout (s): How the data is protected, as for a volume.&#10;transport (s): The protocol that heads use to reach remote legs. Omit it for the cluster's default.&#10;thin (b): Use thin provisioning: allocate part of the size now, and more as data is written.&#10;encrypt (b): Encrypt the volume at rest with the cluster's key. This cannot be changed later.&#10;legs (x): With parity: the number of legs, each on a different host; 0 uses all hosts.&#10;auto_legs (b): With parity: use all hosts, and add a leg when a host is added.&#10;disk_class (s): Store the volume only on disks of this class.&#10;labels (as): The volume's labels, each KEY or KEY=VALUE.&#10;dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;further_addresses (as): Up to seven addresses after address, such as for clients in other networks.&#10;check_address (b): Refuse an address that is in use even while some hosts await their upgrade.&#10;force_address (b): Use the new address although it seems to be in use, as when a proxy or a cloud's network answers for it. Otherwise the error is AddressInUse.&#10;nfs (aa{sv}): The networks that may mount the share over NFS. Each has network, and optionally read_only, root_squash, all_squash and insecure.&#10;path (s): The path that NFS clients mount. With /, a client that still mounts an earlier share at the same address would reach this one's files. Empty for /NAME.&#10;smb (b): Serve the share to its users over SMB.&#10;time_machine (b): Let Macs use the share for Time Machine (preview). It needs SMB, and excludes NFS.&#10;gateway (s): The router for clients in other networks, if it is not the head's gateway in that network.&#10;head (s): The node that serves the share. Empty for the volume's head, or else the suitable head with the fewest volumes.&#10;standby (as): Heads to fail over to, in order of preference. Omit it for the volume's standby heads, or else up to two suitable heads. An empty list disables failover.&#10;domain_join (s): The Base64 text of an offline join file, without its final NUL. The share then serves SMB to the users of that Active Directory domain (preview). This excludes NFS.&#10;dns (as): The addresses of up to three DNS servers of the domain. Omit it for the controller that created the join file.&#10;follow (s): Serve it as a further export of this share, with that share's addresses, heads and SMB users. It keeps its own path, networks and protocols.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="job" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The job's object path; / for a dry run." />
      </arg>
    </method>
    <method name="AddBackupTarget">
      <annotation name="org.gtk.GDBus.DocString" value="Adds a backup target. The job creates its catalog, or opens the existing one. Errors: Busy, Conflict, Exists, NotFound, Unreachable. polkit: org.vastsky.vastsky1.manage-backup-targets." />
      <arg name="name" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The target's name in this cluster." />
      </arg>
      <arg name="url" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="An existing folder, s3:https://HOST/BUCKET[/PATH], sftp:USER@HOST:/PATH or rest:https://HOST/PATH. A folder must be mounted at the same path on every head that runs a backup." />
      </arg>
      <arg name="password" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The password that encrypts the backups. No restore is possible without it." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="credentials (a{sv}): The credentials for the URL's server.&#10;head (s): The head that opens the target. For a folder, it is also preferred for restores and detached volumes. Empty for the caller's host if it is a head, or else any head.&#10;replace (b): Replace the URL and credentials of an existing target, once the new ones work.&#10;dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="job" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The job's object path; / for a dry run." />
      </arg>
    </method>
    <method name="RemoveBackupTarget">
      <annotation name="org.gtk.GDBus.DocString" value="Removes a backup target from the cluster. The backups on it are not deleted. Errors: Busy, NotFound. polkit: org.vastsky.vastsky1.manage-backup-targets." />
      <arg name="name" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The target's name." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="force (b): Also remove the schedules that use the target.&#10;dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
    </method>
    <method name="ListBackupTargets">
      <annotation name="org.gtk.GDBus.DocString" value="Returns a page of the backup targets, without their credentials." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="after (s): The page token from the previous answer.&#10;limit (x): The maximum number of records to return, 1 to 500.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="targets" type="aa{sv}" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="BackupTargetView: A backup target, without its credentials.&#10;name (s): The target's name in this cluster.&#10;url (s): The target's folder or URL.&#10;head (s): The head that opened the target when it was added; empty if it was removed.&#10;created (t, microseconds since 1970): When the target was added.&#10;volume_count (x): The number of volumes that have a schedule or a backup result for this target.&#10;volumes (as): The names of the first 100 of these volumes.&#10;retained (aa{sv}, RetainedBackupsView): The backups of other volumes, for at most 1000 volumes.&#10;&#10;RetainedBackupsView: The backups of a volume that was deleted, is no longer backed up, or is another cluster's.&#10;target (s): The target's name.&#10;volume (s): The volume's current name, or else its name in the last backup.&#10;volume_id (s): The volume's id.&#10;last_backup (s): The name of the last backup; empty if it is not known.&#10;last_success (t, microseconds since 1970): The time of that backup's contents; 0 if it is not known.&#10;verified (t, microseconds since 1970): When all backups were last verified in full; 0 if never.&#10;damage (s): The damage that a check has found; empty if there is none." />
      </arg>
      <arg name="next" type="s" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The token of the next page; empty after the last one." />
      </arg>
    </method>
    <method name="ListBackups">
      <annotation name="org.gtk.GDBus.DocString" value="Returns a page of the complete backups on a target, including those of other clusters. A head reads them from the target. While it is reading, pages are empty but have a next page. Errors: Busy, Conflict, Damaged, NotFound, Unreachable. polkit: org.vastsky.vastsky1.back-up." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="target (s): The target's name. Empty for the cluster's only target.&#10;volume (s): List only the backups of volumes with this name or id.&#10;after (s): The page token from the previous answer.&#10;limit (x): The maximum number of records to return, 1 to 500.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="answer" type="a{sv}" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="VolumeBackupList: A page of backups.&#10;backups (aa{sv}, VolumeBackup): The backups, grouped by volume, oldest first.&#10;unreadable (aa{sv}, UnreadableVolume): The volumes that are missing from backups, because their repositories cannot be read.&#10;next (s): The token of the next page; empty after the last one, and always with --json.&#10;&#10;VolumeBackup: A complete backup on a target.&#10;name (s): The backup's name, VOLUME@TIME.&#10;id (s): The id of its restic snapshot.&#10;target (s): The target's name.&#10;volume (s): The volume's name at the time of the backup.&#10;volume_id (s): The volume's identity. VOLUME_ID@TIME names the backup even if volumes shared a name.&#10;size_bytes (t): The volume's size.&#10;added_bytes (t): How much the backup added to the target.&#10;made (t, microseconds since 1970): The time of its contents.&#10;scheduled (b): Whether a schedule created it, so that retention applies to it.&#10;verified (t, microseconds since 1970): When this cluster last verified all of its data; 0 if never.&#10;suspect (b): Whether it may have wrong data, because a scrub or comparison has found differences since.&#10;labels (as): The volume's labels at the time; empty if the backup does not record them.&#10;follows (s): The identity of the main volume with which it was backed up; empty if there was none.&#10;followers (as): The identities of the followers that were backed up at the same instant.&#10;&#10;UnreadableVolume: A volume whose backups could not be listed.&#10;target (s): The target's name.&#10;volume (s): The volume's latest name on the target.&#10;volume_id (s): The volume's id, which is also the name of its repository.&#10;error_code (s): The name of the error.&#10;message (s): What has failed.&#10;hint (s): What to do about it." />
      </arg>
    </method>
    <method name="VerifyBackups">
      <annotation name="org.gtk.GDBus.DocString" value="Reads all backups of a volume from a target, and checks them. Errors: Busy, Conflict, NotFound. polkit: org.vastsky.vastsky1.back-up, with repair org.vastsky.vastsky1.destroy-data." />
      <arg name="volume" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The volume's name or id. The volume need not exist any more." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="target (s): The target's name. Empty for all that are known to have backups of the volume.&#10;repair (b): Remove damaged data from the target, so that the next backup stores it again.&#10;compare (b): Also compare the latest backup with the volume's snapshot from which it was created.&#10;dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="job" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The job's object path; / for a dry run." />
      </arg>
    </method>
    <method name="RestoreBackup">
      <annotation name="org.gtk.GDBus.DocString" value="Restores a backup to a new volume, which cannot be used until the job has completed, and is deleted if the job fails. The followers in the backup become followers of the new volume. Errors: Busy, Conflict, Exists, NotFound, Unreachable. polkit: org.vastsky.vastsky1.create-volume." />
      <arg name="backup" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The backup, as VOLUME@TIME; VOLUME alone or VOLUME@latest selects its latest backup." />
      </arg>
      <arg name="name" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The new volume's name." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="target (s): The target's name. Empty for the cluster's only target.&#10;copies (x): The new volume's number of copies (replicas). With this option, it is mirrored even if the original had parity. 0 for the same as the original.&#10;head (s): The head that writes the volume. Empty for any.&#10;every_s (d): The interval between the updates of a standby volume, from 5 minutes to a year. In seconds; 0 restores an ordinary volume.&#10;followers (as): The name of a restored follower, as FOLLOWER=NAME. By default, it is the new volume's name, a hyphen and the follower's; or only the follower's, if the new volume has its original's name.&#10;alone (b): Restore only this member of a group, although it may then not match the others.&#10;named_only (b): Fail if followers omits one of the backup's. It is always set for callers that polkit checks.&#10;dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="job" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The job's object path; / for a dry run." />
      </arg>
    </method>
    <method name="DeleteBackup">
      <annotation name="org.gtk.GDBus.DocString" value="Deletes one backup from a target, and frees the space that no other backup shares. Errors: Busy, NotFound. polkit: org.vastsky.vastsky1.destroy-data." />
      <arg name="backup" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The backup, as VOLUME@TIME." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="target (s): The target's name. Empty for the cluster's only target.&#10;alone (b): Keep the backups of the volume's followers from the same instant. It is always set for callers that polkit checks.&#10;dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="job" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The job's object path; / for a dry run." />
      </arg>
    </method>
    <method name="ListStores">
      <annotation name="org.gtk.GDBus.DocString" value="Returns a page of the object stores, ordered by name, or one store. Errors: NotFound." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="store (s): Select the store with this name or id.&#10;after (s): The page token from the previous answer.&#10;limit (x): The maximum number of records to return, 1 to 500.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="stores" type="aa{sv}" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="StoreView: An object store.&#10;id (s): The store's id, which is that of its index volume.&#10;name (s): The store's name.&#10;state (s, one of starting, serving, degraded, failed, stopped, deleting): Whether it answers.&#10;message (s): Why it is not serving, or a volume is unhealthy; otherwise empty.&#10;address (s): The floating address with its prefix length.&#10;endpoint (s): The S3 URL at the floating address.&#10;dns_names (as): The DNS names in its TLS certificate.&#10;ca_certificate (s): The certificate of the store's CA in PEM format, which clients must trust.&#10;ca_expires (t, microseconds since 1970): When the CA expires.&#10;certificate_expires (t, microseconds since 1970): When the gateways' certificate expires. The manager renews it a year earlier.&#10;locations (x): The number of racks that receive each file.&#10;size_bytes (t): The total size of the sets.&#10;index_url (s): The URL of an external index, without password and parameters; otherwise empty.&#10;index (a{sv}, StorePartView): The index volume. Its head has the floating address, also with an external index.&#10;sets (aa{sv}, StorePartView): The sets, sorted by id.&#10;keys (aa{sv}, StoreKeyView): The access keys, sorted by name.&#10;spread (a{sv}, SpreadView): The SpreadOSD API; none if it is off.&#10;&#10;StorePartView: The index or a set of an object store.&#10;id (x): The set's id; 0 for the index.&#10;volume (s): The name of its volume.&#10;volume_id (s): The id of its volume.&#10;size_bytes (t): The size of the volume.&#10;health (s): The health of the volume, as in VolumeView.&#10;copies (x): The number of copies, or with parity of legs, that the volume should have.&#10;copies_in_sync (x): The number of those that are in sync.&#10;hosts (as): The nodes that store the legs.&#10;head (s): The node that has the volume; empty if it is detached.&#10;standby (as): The other heads that can take over, in order of preference.&#10;rack (s): For a set, its location: the rack of its first head, or else that head's name.&#10;state (s, one of stopped, starting, serving, stalled, paused, failed, unknown): Whether its gateway answers, as in ServiceView.&#10;message (s): Why it does not answer, or its volume is unhealthy; otherwise empty.&#10;endpoint (s): The S3 URL of its gateway. A set's URL changes with its head.&#10;weight (x): The set's share of new files.&#10;draining (b): Whether the set is being removed.&#10;errors (aa{sv}, Problem): The errors of the volume, as in VolumeView.&#10;&#10;Problem: A current problem that an administrator should know about.&#10;kind (s): The kind of problem, as a fixed identifier; vastskyd(8) lists them.&#10;severity (s, one of info, warning, error): How serious the problem is; info if nothing has to be done.&#10;message (s): A human-readable description of the problem.&#10;hint (s): The suggested action; empty if the message includes it, or if no action is needed.&#10;subject_type (s, one of cluster, node, disk, volume): What the problem is about.&#10;subject (s): The id of that node, disk or volume; empty for the cluster.&#10;about (s): The subject's display name.&#10;volumes (x): How many volumes lack legs because of this problem alone. They are not listed.&#10;rebuild_start (t, microseconds since 1970): For an unreachable node: when its legs start, or started, to be rebuilt; else 0.&#10;reached_by (s): For an unreachable node: a host that still reaches it, or empty.&#10;cause (s): An opaque value that events and problems of one kind share if they have the same cause; empty if that is unknown.&#10;&#10;StoreKeyView: An S3 access key, without its secret.&#10;name (s): The key's name.&#10;key_id (s): The access key id.&#10;read_only (b): Whether it allows only reading.&#10;buckets (as): The buckets that it can access; empty for all.&#10;created (t, microseconds since 1970): When it was added.&#10;append_only (b): Whether it can write, but not destroy a version or change a bucket.&#10;&#10;SpreadView: The SpreadOSD API of an object store.&#10;bucket (s): The bucket that it serves.&#10;networks (as): The networks whose clients have access.&#10;read_only (b): Whether it refuses changes.&#10;at_time (t, microseconds since 1970): The time whose versions it serves; 0 for the latest.&#10;at_name (s): The name of the versions that it serves; empty for the latest.&#10;rpc_address (s): The address and port of MessagePack-RPC.&#10;http_url (s): The URL of the HTTP API." />
      </arg>
      <arg name="next" type="s" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The token of the next page; empty after the last one." />
      </arg>
    </method>
    <method name="CreateStore">
      <annotation name="org.gtk.GDBus.DocString" value="Creates an object store with its index and its first set, but without access keys. The job completes when S3 answers. Errors: Conflict, Exists, NoSpace, NotFound, Unreachable. polkit: org.vastsky.vastsky1.manage-object-stores." />
      <arg name="name" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The store's name. Its volumes are named NAME-index and NAME-set-ID." />
      </arg>
      <arg name="size_bytes" type="t" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The size of the set's volume: at least 128 MiB, rounded up to a whole MiB." />
      </arg>
      <arg name="address" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The floating IP address of the S3 endpoint, with its prefix length, such as 192.0.2.20/24. The store's heads need an interface in that network." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;head (s): The node that serves it. Empty for the suitable head with the fewest volumes.&#10;standby (as): Heads to fail over to, in order of preference; any for all suitable heads. Omit it for up to two suitable heads. An empty list disables failover.&#10;check_address (b): Refuse an address that is in use even while some hosts await their upgrade.&#10;force_address (b): Use the new address although it seems to be in use, as when a proxy or a cloud's network answers for it. Otherwise the error is AddressInUse.&#10;index_url (s): The postgresql:// URL of a database to use as the index, instead of a volume. It needs the parameter sslmode.&#10;locations (x): The number of racks that receive each file. It needs as many sets, which are served by the head and by standby heads in other racks.&#10;dns_names (as): A DNS name of the floating address, for the TLS certificate.&#10;copies (x): The number of copies (replicas) of the set's volume. The index gets three if they fit. Omit it for the cluster's default.&#10;thin (b): Use thin provisioning for the set's volume.&#10;index_size_bytes (t): The size of the index volume. 0 for a fiftieth of the set, from 512 MiB to 64 GiB.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="job" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The job's object path; / for a dry run." />
      </arg>
    </method>
    <method name="AdoptStore">
      <annotation name="org.gtk.GDBus.DocString" value="Starts an object store on restored or cloned volumes, which must be detached and are renamed. The store has a new CA and no access keys. The job completes when S3 answers. Errors: Busy, Conflict, Exists, NoSpace, NotFound, Unreachable. polkit: org.vastsky.vastsky1.manage-object-stores." />
      <arg name="name" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The store's name. Its volumes are named NAME-index and NAME-set-ID." />
      </arg>
      <arg name="sets" type="as" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="A set as ID=VOLUME, with the id that it had in the original store." />
      </arg>
      <arg name="address" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The floating IP address of the S3 endpoint, with its prefix length, such as 192.0.2.20/24. The store's heads need an interface in that network." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;head (s): The node that serves it. Empty for the suitable head with the fewest volumes.&#10;standby (as): Heads to fail over to, in order of preference; any for all suitable heads. Omit it for up to two suitable heads. An empty list disables failover.&#10;check_address (b): Refuse an address that is in use even while some hosts await their upgrade.&#10;force_address (b): Use the new address although it seems to be in use, as when a proxy or a cloud's network answers for it. Otherwise the error is AddressInUse.&#10;index_url (s): The postgresql:// URL of a database to use as the index, instead of a volume. It needs the parameter sslmode.&#10;locations (x): The number of racks that receive each file. It needs as many sets, which are served by the head and by standby heads in other racks.&#10;dns_names (as): A DNS name of the floating address, for the TLS certificate.&#10;index (s): The volume that has the index. Empty with index_url.&#10;force (b): Accept restored sets that are not from the hour after the index.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="job" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The job's object path; / for a dry run." />
      </arg>
    </method>
    <method name="SetStore">
      <annotation name="org.gtk.GDBus.DocString" value="Changes an object store. Omitted settings stay unchanged. The job completes when its gateways have applied the change. Errors: Busy, Conflict, Exists, NotFound. polkit: org.vastsky.vastsky1.manage-object-stores." />
      <arg name="store" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The store's name or id." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="address (s): A new floating IP address with its prefix length.&#10;check_address (b): Refuse an address that is in use even while some hosts await their upgrade.&#10;force_address (b): Use the new address although it seems to be in use, as when a proxy or a cloud's network answers for it. Otherwise the error is AddressInUse.&#10;dns_names (as): Replace the DNS names in the TLS certificate.&#10;locations (x): The number of racks that receive each new file.&#10;index_url (s): A new URL of the same external index, such as with another password.&#10;reclaim (b): Free the space of deleted objects now. Downloads of them fail, and a backup of the store that is in progress lacks them.&#10;dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="job" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The job's object path; / for a dry run." />
      </arg>
    </method>
    <method name="DeleteStore">
      <annotation name="org.gtk.GDBus.DocString" value="Deletes an object store with all its objects and volumes. An external index is kept. Errors: Busy, Conflict, NotFound, Unreachable. polkit: org.vastsky.vastsky1.destroy-data." />
      <arg name="store" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The store's name or id." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="keep_volumes (b): Keep the volumes and their data. Those of an unfinished adoption get their names back.&#10;dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="job" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The job's object path; / for a dry run." />
      </arg>
    </method>
    <method name="AddStoreKey">
      <annotation name="org.gtk.GDBus.DocString" value="Adds an S3 access key, whose id and secret the caller generates. The job completes when all running gateways accept it. Errors: Busy, Conflict, Exists, NotFound. polkit: org.vastsky.vastsky1.manage-object-stores." />
      <arg name="store" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The store's name or id." />
      </arg>
      <arg name="name" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The key's name, such as that of its user." />
      </arg>
      <arg name="key_id" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The access key id: 1 to 128 letters, digits, dots, underscores and hyphens." />
      </arg>
      <arg name="secret" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The secret access key: 16 to 128 printable ASCII characters. No request returns it." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="read_only (b): Allow only reading.&#10;buckets (as): Limit the key to this bucket. Empty for all buckets.&#10;append_only (b): Allow reading and writing, but not destroying a version or changing a bucket.&#10;dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="job" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The job's object path; / for a dry run." />
      </arg>
    </method>
    <method name="RemoveStoreKey">
      <annotation name="org.gtk.GDBus.DocString" value="Removes an S3 access key. The job completes when all running gateways refuse it. Errors: Busy, NotFound. polkit: org.vastsky.vastsky1.manage-object-stores." />
      <arg name="store" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The store's name or id." />
      </arg>
      <arg name="name" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The key's name or id." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="job" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The job's object path; / for a dry run." />
      </arg>
    </method>
    <method name="AddStoreSet">
      <annotation name="org.gtk.GDBus.DocString" value="Adds a set on a new volume to an object store. Existing files are not moved. The job completes when the set accepts files. Errors: Busy, Conflict, Exists, NoSpace, NotFound, Unreachable. polkit: org.vastsky.vastsky1.manage-object-stores." />
      <arg name="store" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The store's name or id." />
      </arg>
      <arg name="size_bytes" type="t" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The size of the set's volume: at least 128 MiB, rounded up to a whole MiB." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;head (s): The node that serves it. Empty for the suitable head with the fewest volumes.&#10;standby (as): Heads to fail over to, in order of preference; any for all suitable heads. Omit it for up to two suitable heads. An empty list disables failover.&#10;copies (x): The number of copies (replicas) of the set's volume. Omit it for the cluster's default.&#10;thin (b): Use thin provisioning for the set's volume.&#10;weight (x): The set's share of new files, from 0 to 1000000.&#10;set_id (x): The set's id, which must be higher than all that the store has had. Omit it for the next one.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="job" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The job's object path; / for a dry run." />
      </arg>
    </method>
    <method name="SetStoreWeight">
      <annotation name="org.gtk.GDBus.DocString" value="Changes a set's weight, which is its share of new files, and stops its removal. Errors: Busy, Conflict, NotFound. polkit: org.vastsky.vastsky1.manage-object-stores." />
      <arg name="store" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The store's name or id." />
      </arg>
      <arg name="set_id" type="x" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The set's id." />
      </arg>
      <arg name="weight" type="x" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The set's share of new files, from 0 to 1000000; 0 accepts none." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="job" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The job's object path; / for a dry run." />
      </arg>
    </method>
    <method name="RemoveStoreSet">
      <annotation name="org.gtk.GDBus.DocString" value="Moves a set's files to the other sets, and then deletes its volume. Errors: Busy, Conflict, NoSpace, NotFound, Unreachable. polkit: org.vastsky.vastsky1.manage-object-stores, with force org.vastsky.vastsky1.destroy-data." />
      <arg name="store" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The store's name or id." />
      </arg>
      <arg name="set_id" type="x" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The set's id." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="force (b): Delete a set that cannot be drained. Objects that have no copy in another set are lost.&#10;dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="job" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The job's object path; / for a dry run." />
      </arg>
    </method>
    <method name="SetStoreSpread">
      <annotation name="org.gtk.GDBus.DocString" value="Turns the SpreadOSD API of an object store on or off. That API has no authentication. Errors: Busy, Conflict, NotFound. polkit: org.vastsky.vastsky1.manage-object-stores." />
      <arg name="store" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The store's name or id." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="bucket (s): The bucket to serve. Empty turns the API off.&#10;networks (as): A network whose clients have access.&#10;read_only (b): Refuse changes.&#10;at_time (t): Serve the versions of this time, read-only. 0 for the latest.&#10;at_name (s): Serve the versions with this name, read-only.&#10;dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="job" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The job's object path; / for a dry run." />
      </arg>
    </method>
    <method name="LocateObject">
      <annotation name="org.gtk.GDBus.DocString" value="Returns the versions of an object, with the sets and nodes that store them. Errors: NotFound, Unreachable. polkit: org.vastsky.vastsky1.manage-object-stores." />
      <arg name="store" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The store's name or id." />
      </arg>
      <arg name="bucket" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The object's bucket." />
      </arg>
      <arg name="key" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The object's key." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="versions" type="aa{sv}" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="ObjectVersion: A version of an object.&#10;version_id (s): The S3 version id.&#10;time (t, microseconds since 1970): When it was written.&#10;name (s): Its SpreadOSD version name; may be empty.&#10;size_bytes (t): The size of its data.&#10;places (aa{sv}, ObjectPlace): Where its data is stored.&#10;&#10;ObjectPlace: A set, or the index, that holds data of an object.&#10;set_id (x): The set's id; 0 if the data is stored in the index.&#10;volume (s): The name of its volume; empty if the index is external or the set was removed by force.&#10;head (s): The node that has the volume.&#10;hosts (as): The nodes that store the volume's legs." />
      </arg>
    </method>
    <method name="GetStoreStatistics">
      <annotation name="org.gtk.GDBus.DocString" value="Returns the counters of an object store's gateways, and the contents of its sets. Errors: NotFound." />
      <arg name="store" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The store's name or id." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="parts" type="aa{sv}" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="StorePartStatistics: The counters of a set, or of the gateway at the floating address. They restart at 0 with the gateway. Two samples of one epoch give rates.&#10;id (x): The set's id; 0 for the gateway at the floating address.&#10;head (s): The node that runs the gateway.&#10;epoch (x): The number of the volume's attachment.&#10;message (s): Why the counters could not be read; otherwise empty.&#10;clock_s (d): The head's monotonic clock when the sample was taken.&#10;reads (x): The number of reads.&#10;writes (x): The number of writes.&#10;deletes (x): The number of DELETE requests to the gateway.&#10;read_bytes (t): The amount of data read.&#10;written_bytes (t): The amount of data written.&#10;errors (x): The number of requests that failed in the gateway.&#10;free_bytes (t): The free space of the volume's file system.&#10;items (x): The number of files in the set, which can lag; none without an answer, and for id 0.&#10;used_bytes (t): The size of these files; none whenever items is." />
      </arg>
    </method>
    <method name="SetStorageTrust">
      <annotation name="org.gtk.GDBus.DocString" value="Sets whether hosts with only the storage role may change the cluster, as heads may. Errors: Conflict. polkit: org.vastsky.vastsky1.manage-cluster." />
      <arg name="trusted" type="b" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="Whether hosts with only the storage role may change the cluster, and read the secrets in their disks' metadata." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
    </method>
    <method name="SetKey">
      <annotation name="org.gtk.GDBus.DocString" value="Names the key of new encrypted volumes. If the cluster has one, only checks that the cluster or a volume uses this key, unless replace is set. The manager never receives the key itself. Errors: Conflict. polkit: org.vastsky.vastsky1.manage-cluster." />
      <arg name="key_id" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The key's id, 16 hexadecimal digits." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="replace (b): Replace the cluster's key. Existing volumes and their backups still need the old one.&#10;dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
    </method>
    <method name="LoadKey">
      <annotation name="org.gtk.GDBus.DocString" value="Checks a key as SetKey does, and stores it on this head. Errors: Conflict. polkit: org.vastsky.vastsky1.manage-cluster." />
      <arg name="key" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The key, as vastskyctl cluster key create has printed it." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="replace (b): Also make it the key of new encrypted volumes.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="answer" type="a{sv}" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="LoadedKey: A key that this head has stored.&#10;key_id (s): The key's id.&#10;node (s): This host's name in the cluster." />
      </arg>
    </method>
    <method name="CreateToken">
      <annotation name="org.gtk.GDBus.DocString" value="Creates a token with which hosts can join until it expires. It accepts no idempotency key, because the secret is not stored. Errors: Damaged. polkit: org.vastsky.vastsky1.manage-nodes." />
      <arg name="roles" type="as" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="Roles allowed for hosts that join with the token. storage, head or both." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="valid_s (d): The token's lifetime, at most 30 days. In seconds.&#10;dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="token" type="s" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The secret that JoinCluster takes." />
      </arg>
    </method>
    <method name="RevokeTokens">
      <annotation name="org.gtk.GDBus.DocString" value="Revokes all join tokens. Hosts that have joined stay in the cluster. polkit: org.vastsky.vastsky1.manage-nodes." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
    </method>
    <method name="Configure">
      <annotation name="org.gtk.GDBus.DocString" value="Changes several settings of the cluster at once, or none if one is refused. Omitted settings stay unchanged. The option trusted also needs the polkit action of SetStorageTrust. Errors: Conflict. polkit: org.vastsky.vastsky1.change-cluster." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="copies_apart (s): The failure domain.&#10;transport (s): The transport of new volumes.&#10;cache (s): The cache mode of new volumes.&#10;copies (x): The number of copies of new volumes.&#10;trusted (b): Whether hosts with only the storage role are trusted like heads.&#10;allow_unencrypted_transports (b): Whether volumes may use iscsi and nvme in a cluster with TLS.&#10;dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
    </method>
    <method name="SetCopiesApart">
      <annotation name="org.gtk.GDBus.DocString" value="Sets the failure domain. Existing copies are moved as space allows. polkit: org.vastsky.vastsky1.change-cluster." />
      <arg name="copies_apart" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="Whether the copies of a volume must be on different hosts, or only on different disks." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
    </method>
    <method name="SetTransport">
      <annotation name="org.gtk.GDBus.DocString" value="Sets the default transport. Existing volumes keep theirs. Errors: Conflict. polkit: org.vastsky.vastsky1.change-cluster." />
      <arg name="transport" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The default transport for new volumes. Only nbd supports encryption." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
    </method>
    <method name="SetUnencryptedTransports">
      <annotation name="org.gtk.GDBus.DocString" value="Sets whether the volumes of a cluster with TLS may use iSCSI and NVMe/TCP, which are not encrypted. The permission cannot be withdrawn while a volume or the default transport needs it. Errors: Conflict. polkit: org.vastsky.vastsky1.change-cluster." />
      <arg name="allowed" type="b" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="Whether volumes may use iscsi and nvme, which send their data unencrypted. Volumes over nbd keep TLS." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
    </method>
    <method name="SetDefaultCache">
      <annotation name="org.gtk.GDBus.DocString" value="Sets the default cache mode. Existing volumes keep theirs. Errors: Conflict. polkit: org.vastsky.vastsky1.change-cluster." />
      <arg name="cache" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The cache mode of new volumes. Volumes that cannot use write-back fall back to write-through." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
    </method>
    <method name="SetDefaultCopies">
      <annotation name="org.gtk.GDBus.DocString" value="Sets the default number of copies, for new volumes, shares and stores. Errors: Conflict. polkit: org.vastsky.vastsky1.change-cluster." />
      <arg name="copies" type="x" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The number of copies of new volumes, shares and object stores. A new cluster uses three if three hosts have disks, and otherwise two." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
    </method>
    <method name="SetManagers">
      <annotation name="org.gtk.GDBus.DocString" value="Sets the nodes that run the manager. Three tolerate the loss of one, and five the loss of two. Errors: Conflict, NotFound. polkit: org.vastsky.vastsky1.manage-cluster." />
      <arg name="managers" type="as" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The complete set of manager nodes: 1, 3 or 5, including at least one current manager." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="job" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The job's object path; / for a dry run." />
      </arg>
    </method>
    <method name="SetStandbyManager">
      <annotation name="org.gtk.GDBus.DocString" value="Sets or clears the standby manager of a cluster with two heads: the head that keeps a copy of the only manager's records. It can take over once Status reports its copy as synchronized. Errors: Conflict, NotFound. polkit: org.vastsky.vastsky1.manage-cluster." />
      <arg name="node" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The other head of a cluster with two heads. If the host is already the manager or its standby manager, nothing changes. Empty for none." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
    </method>
    <method name="TakeOver">
      <annotation name="org.gtk.GDBus.DocString" value="Makes this standby manager the manager. Make a dry run first, and have a person confirm that the manager's host has been off since the time that it returns in complete_until. With force, it also starts a manager that has booted and waits for its standby manager. Errors: Conflict. polkit: org.vastsky.vastsky1.manage-cluster." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="force (b): Take over although the other host may have continued alone. Its later writes are missing until it returns.&#10;dry_run (b): Check this host and report the risks, without changing anything.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="answer" type="a{sv}" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="Takeover: A takeover of the manager's role by this host.&#10;node (s): This host, which is the manager afterwards.&#10;other (s): The other host of the pair, which must be off.&#10;changed (b): False if this host already leads the cluster.&#10;last_answer (t, microseconds since 1970): When the other host is last known to have answered; 0 if unknown.&#10;complete_until (t, microseconds since 1970): This host has every write if the other host has been off since this time; 0 if that cannot be said.&#10;risks (as): Why the takeover needs --force, as sentences; empty if it does not.&#10;volumes (as): The volumes to which the other host may have written alone, at most 100.&#10;volume_count (x): The number of those volumes.&#10;unavailable (as): The volumes without an in-sync leg on a reachable host, at most 100.&#10;needs_recovery (b): Whether this host's records are outdated, so that vastskyctl cluster recover must follow." />
      </arg>
    </method>
    <method name="StopCluster">
      <annotation name="org.gtk.GDBus.DocString" value="Takes all volumes offline for a shutdown, until all hosts have rebooted or a node is resumed. Errors: Conflict. polkit: org.vastsky.vastsky1.manage-nodes." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="job" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The job's object path; / for a dry run." />
      </arg>
    </method>
    <method name="RenewCa">
      <annotation name="org.gtk.GDBus.DocString" value="Replaces the cluster's CA and its key. Existing join tokens become invalid. Errors: Busy. polkit: org.vastsky.vastsky1.manage-cluster." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
    </method>
    <method name="InitCluster">
      <annotation name="org.gtk.GDBus.DocString" value="Creates a cluster with this host as its first node and manager. Empty options use the configuration. Errors: Busy, Conflict, Damaged, NotFound. polkit: org.vastsky.vastsky1.manage-cluster." />
      <arg name="name" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The cluster's name. Empty for vastsky." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="addresses (as): This host's address in each data network, in the same order on every host.&#10;rack (s): This host's rack, used as a failure domain.&#10;node (s): This host's node name. Empty for the host name.&#10;encryption (s): The encryption of data between hosts. Use none only on isolated networks.&#10;roles (as): This host's roles. Empty for the configured roles, or all.&#10;single (b): Create a single-host cluster: this host gets all roles, copies go on different disks, and the address is detected automatically.&#10;transport (s): The default transport for new volumes. Only nbd supports encryption.&#10;dry_run (b): Check this host and report its node name, roles and addresses, without changing anything.&#10;one_manager (b): Keep this host as the only manager. By default, the first two heads that join and have etcd become managers too.&#10;from_disks (b): Found the cluster on this host's disks again, with a new CA, after all its managers were lost. It keeps its id and name.&#10;cluster (s): The id or name of the cluster to found again, if the disks belong to several. A host without disks needs the id.&#10;peers (as): Another host of the cluster to found again. The command is refused if a manager answers there.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="answer" type="a{sv}" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="Initialised: This host after it has created or joined a cluster.&#10;cluster (s): The cluster's id.&#10;cluster_name (s): The cluster's name.&#10;node (s): This host's name in the cluster.&#10;roles (as, one of manager, storage, head): This host's roles.&#10;addresses (as): The addresses at which other hosts reach this one, one for each data network.&#10;problems (as): What this host lacks for its roles and how to get it, as sentences.&#10;warnings (as): Other things that the administrator should know, as sentences." />
      </arg>
    </method>
    <method name="JoinCluster">
      <annotation name="org.gtk.GDBus.DocString" value="Adds this host to the cluster that issued token. Empty options use the configuration. Errors: Busy, Conflict, Damaged, Exists, NotFound, Unreachable. polkit: org.vastsky.vastsky1.manage-cluster." />
      <arg name="token" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="A token from CreateToken." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="addresses (as): This host's address in each data network, in the same order on every host.&#10;rack (s): This host's rack, used as a failure domain.&#10;node (s): This host's node name. Empty for the host name.&#10;roles (as): This host's roles, which the token must allow. Empty for the configured roles, or all that the token allows.&#10;replace (b): Replace an unreachable node of the same name, for example after a reinstallation. Its disks are reused if they are in this host, and its certificate is revoked.&#10;fewer_networks (b): Join even if this host is in fewer data networks than the manager.&#10;dry_run (b): Check this host and report its node name, roles and addresses, without joining.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="answer" type="a{sv}" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="Initialised: This host after it has created or joined a cluster.&#10;cluster (s): The cluster's id.&#10;cluster_name (s): The cluster's name.&#10;node (s): This host's name in the cluster.&#10;roles (as, one of manager, storage, head): This host's roles.&#10;addresses (as): The addresses at which other hosts reach this one, one for each data network.&#10;problems (as): What this host lacks for its roles and how to get it, as sentences.&#10;warnings (as): Other things that the administrator should know, as sentences." />
      </arg>
    </method>
    <method name="ShowRecovery">
      <annotation name="org.gtk.GDBus.DocString" value="Previews a rebuild of the manager's lost database from the connected hosts." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="again (b): Preview the rebuild even if the database is intact.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="answer" type="a{sv}" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="RecoveryView: What a rebuild of the manager's lost database would find, or has found.&#10;recovering (b): Whether the manager still has no database.&#10;why (s): Why the manager has no database, or why a rebuild is previewed; empty if neither.&#10;nodes (as): The nodes that answered.&#10;disks (x): The number of disks that were found.&#10;volumes (aa{sv}, RecoveredVolume): The volumes that were found.&#10;missing (as): The hosts and disks that others mention and that were not found.&#10;blocked (as): The reasons why the database cannot be rebuilt.&#10;listens_s (d): How long the manager still waits for hosts to connect; 0 if it no longer does.&#10;notes (as): Further remarks, as sentences.&#10;kept_as (s): The name under which the previous database was kept; empty if there was none.&#10;lost (as): The volumes that cannot be used unless missing disks return.&#10;in_use (as): The volumes that block the rebuild unless they are abandoned.&#10;warnings (as): What must be true before the rebuild, as sentences.&#10;outsiders (as): The missing nodes that have to join, and may be managers of an earlier cluster.&#10;&#10;RecoveredVolume: A volume that was found on the disks.&#10;name (s): The volume's name.&#10;size_bytes (t): The volume's size.&#10;copies (x): The number of legs of each segment.&#10;head (s): The node that the volume is attached to; empty if it is detached.&#10;legs (x): The number of the volume's legs.&#10;legs_seen (x): The number of legs on disks that were found.&#10;parity_legs (x): How many of each segment's legs are parity legs." />
      </arg>
    </method>
    <method name="BeginRecovery">
      <annotation name="org.gtk.GDBus.DocString" value="Enters recovery mode although the database is intact, so that it can be rebuilt: because the other managers are lost, or to add disks that it lacks. The manager makes no decisions until FinishRecovery. Errors: Conflict. polkit: org.vastsky.vastsky1.manage-cluster." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="answer" type="a{sv}" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="RecoveryView: What a rebuild of the manager's lost database would find, or has found.&#10;recovering (b): Whether the manager still has no database.&#10;why (s): Why the manager has no database, or why a rebuild is previewed; empty if neither.&#10;nodes (as): The nodes that answered.&#10;disks (x): The number of disks that were found.&#10;volumes (aa{sv}, RecoveredVolume): The volumes that were found.&#10;missing (as): The hosts and disks that others mention and that were not found.&#10;blocked (as): The reasons why the database cannot be rebuilt.&#10;listens_s (d): How long the manager still waits for hosts to connect; 0 if it no longer does.&#10;notes (as): Further remarks, as sentences.&#10;kept_as (s): The name under which the previous database was kept; empty if there was none.&#10;lost (as): The volumes that cannot be used unless missing disks return.&#10;in_use (as): The volumes that block the rebuild unless they are abandoned.&#10;warnings (as): What must be true before the rebuild, as sentences.&#10;outsiders (as): The missing nodes that have to join, and may be managers of an earlier cluster.&#10;&#10;RecoveredVolume: A volume that was found on the disks.&#10;name (s): The volume's name.&#10;size_bytes (t): The volume's size.&#10;copies (x): The number of legs of each segment.&#10;head (s): The node that the volume is attached to; empty if it is detached.&#10;legs (x): The number of the volume's legs.&#10;legs_seen (x): The number of legs on disks that were found.&#10;parity_legs (x): How many of each segment's legs are parity legs." />
      </arg>
    </method>
    <method name="FinishRecovery">
      <annotation name="org.gtk.GDBus.DocString" value="Rebuilds the manager's database from what the connected hosts and their disks report. Errors: Conflict, NoSpace. polkit: org.vastsky.vastsky1.manage-cluster." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="without_missing (b): Continue even if some hosts or disks are missing.&#10;abandon (as): Detach this volume, which is in use although its disks are missing. Its pending I/O fails.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="answer" type="a{sv}" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="RecoveryView: What a rebuild of the manager's lost database would find, or has found.&#10;recovering (b): Whether the manager still has no database.&#10;why (s): Why the manager has no database, or why a rebuild is previewed; empty if neither.&#10;nodes (as): The nodes that answered.&#10;disks (x): The number of disks that were found.&#10;volumes (aa{sv}, RecoveredVolume): The volumes that were found.&#10;missing (as): The hosts and disks that others mention and that were not found.&#10;blocked (as): The reasons why the database cannot be rebuilt.&#10;listens_s (d): How long the manager still waits for hosts to connect; 0 if it no longer does.&#10;notes (as): Further remarks, as sentences.&#10;kept_as (s): The name under which the previous database was kept; empty if there was none.&#10;lost (as): The volumes that cannot be used unless missing disks return.&#10;in_use (as): The volumes that block the rebuild unless they are abandoned.&#10;warnings (as): What must be true before the rebuild, as sentences.&#10;outsiders (as): The missing nodes that have to join, and may be managers of an earlier cluster.&#10;&#10;RecoveredVolume: A volume that was found on the disks.&#10;name (s): The volume's name.&#10;size_bytes (t): The volume's size.&#10;copies (x): The number of legs of each segment.&#10;head (s): The node that the volume is attached to; empty if it is detached.&#10;legs (x): The number of the volume's legs.&#10;legs_seen (x): The number of legs on disks that were found.&#10;parity_legs (x): How many of each segment's legs are parity legs." />
      </arg>
    </method>
    <signal name="Changed">
      <annotation name="org.gtk.GDBus.DocString" value="Reports that the cluster state has changed. Emitted only while a client is subscribed, and at most twice a second." />
      <arg name="revision" type="x">
        <annotation name="org.gtk.GDBus.DocString" value="A number that changes whenever the cluster state changes; 0 if the manager does not report it." />
      </arg>
    </signal>
    <signal name="Tagged">
      <annotation name="org.gtk.GDBus.DocString" value="Gives the serial number of a call that has the option tag. Sent only to the caller, before the other signals about that call." />
      <arg name="serial" type="u">
        <annotation name="org.gtk.GDBus.DocString" value="The serial number of the call's message." />
      </arg>
      <arg name="tag" type="s">
        <annotation name="org.gtk.GDBus.DocString" value="The value of the call's option." />
      </arg>
    </signal>
    <signal name="Unchanged">
      <annotation name="org.gtk.GDBus.DocString" value="Reports that the call with this serial number found nothing to change. Sent only to the caller, before the reply." />
      <arg name="serial" type="u">
        <annotation name="org.gtk.GDBus.DocString" value="The serial number of the call's message." />
      </arg>
    </signal>
    <signal name="SettingChanged">
      <annotation name="org.gtk.GDBus.DocString" value="Describes a setting that the call with this serial number has changed, or would change in a dry run. Sent only to the caller, before the reply." />
      <arg name="serial" type="u">
        <annotation name="org.gtk.GDBus.DocString" value="The serial number of the call's message." />
      </arg>
      <arg name="message" type="s">
        <annotation name="org.gtk.GDBus.DocString" value="A human-readable message, as in the property Message." />
      </arg>
    </signal>
    <signal name="PlannedChange">
      <annotation name="org.gtk.GDBus.DocString" value="Names an object that the dry run with this serial number would create, delete or roll back. Sent only to the caller, before the reply." />
      <arg name="serial" type="u">
        <annotation name="org.gtk.GDBus.DocString" value="The serial number of the call's message." />
      </arg>
      <arg name="message" type="s">
        <annotation name="org.gtk.GDBus.DocString" value="A human-readable message, as in the property Message." />
      </arg>
    </signal>
    <signal name="Warning">
      <annotation name="org.gtk.GDBus.DocString" value="Reports a consequence of the call with this serial number, or what the job of a dry run would wait for. Sent only to the caller, before the reply." />
      <arg name="serial" type="u">
        <annotation name="org.gtk.GDBus.DocString" value="The serial number of the call's message." />
      </arg>
      <arg name="message" type="s">
        <annotation name="org.gtk.GDBus.DocString" value="A human-readable message, as in the property Message." />
      </arg>
    </signal>
    <signal name="ImportantWarning">
      <annotation name="org.gtk.GDBus.DocString" value="Repeats a Warning that even an unattended client should show, such as one about lost data." />
      <arg name="serial" type="u">
        <annotation name="org.gtk.GDBus.DocString" value="The serial number of the call's message." />
      </arg>
      <arg name="message" type="s">
        <annotation name="org.gtk.GDBus.DocString" value="A human-readable message, as in the property Message." />
      </arg>
    </signal>
    <property name="Version" type="s" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The version of the running vastskyd." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="const" />
    </property>
    <property name="Node" type="s" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="This host's name in the cluster; empty if it belongs to none." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="ClusterName" type="s" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The cluster's name; empty if this host belongs to none." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="Roles" type="as" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="This host's roles." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="Connected" type="b" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="Whether this host is connected to the manager, or runs it." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="StandbyManager" type="s" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The standby manager, as far as this host knows; empty if there is none." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
  </interface>
  <interface name="org.vastsky.Vastsky1.Node">
    <annotation name="org.gtk.GDBus.DocString" value="A host of the cluster." />
    <method name="Remove">
      <annotation name="org.gtk.GDBus.DocString" value="Removes a node that has no disks and no attached volumes. A node that has been unreachable for 30 s is removed with everything on it. Refused if the node has the only copy of a volume. Errors: Conflict, NotFound. polkit: org.vastsky.vastsky1.manage-nodes." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
    </method>
    <method name="Maintain">
      <annotation name="org.gtk.GDBus.DocString" value="Puts a node into maintenance: its volumes move to standby heads, and its legs are not rebuilt elsewhere. The job completes when it is safe to shut the node down. Refused if it holds the only copy of a volume, unless force is set. Errors: Conflict, NotFound. polkit: org.vastsky.vastsky1.manage-nodes." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="for_s (d): The length of the maintenance window, at most 30 days. In seconds.&#10;empty (b): Move all of the node's data to other nodes first.&#10;force (b): Proceed even if the managers lose their majority, or the node holds the only copy of a volume. That volume is unavailable while the node is offline.&#10;until_back (b): End the maintenance when the node has gone offline and reconnected.&#10;shutting_down (b): Set by the node itself to announce that it is shutting down.&#10;dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="job" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The job's object path; / for a dry run." />
      </arg>
    </method>
    <method name="Replace">
      <annotation name="org.gtk.GDBus.DocString" value="Moves everything off a node (its legs, attachments, standby entries and manager role), and removes it. Errors: Busy, Conflict, NotFound. polkit: org.vastsky.vastsky1.manage-nodes." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="successor (s): The node that takes them over where it can. By default, the cluster chooses.&#10;dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="job" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The job's object path; / for a dry run." />
      </arg>
    </method>
    <method name="Configure">
      <annotation name="org.gtk.GDBus.DocString" value="Changes a node's rack or roles. Omitted settings stay unchanged. Errors: Conflict, NotFound. polkit: org.vastsky.vastsky1.manage-nodes." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="rack (s): The node's rack; empty for none.&#10;roles (as): All roles of the node. A manager keeps that role even if it is omitted.&#10;dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="job" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The job's object path; / for a dry run." />
      </arg>
    </method>
    <method name="Resume">
      <annotation name="org.gtk.GDBus.DocString" value="Ends a node's maintenance. Errors: NotFound. polkit: org.vastsky.vastsky1.manage-nodes." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
    </method>
    <method name="Fail">
      <annotation name="org.gtk.GDBus.DocString" value="Declares an unreachable node lost. Its volumes fail over to standby heads and its legs are rebuilt immediately. Refused if the node is reachable. Errors: Conflict, NotFound. polkit: org.vastsky.vastsky1.manage-nodes." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
    </method>
    <method name="SetFenceDevices">
      <annotation name="org.gtk.GDBus.DocString" value="Sets the devices that switch the power of the manager or its standby manager. The other host checks them first. A device is used once it has passed the test by Fence. No method returns the devices' options. Errors: Conflict, Device, NotFound, Unreachable. Only root may call it." />
      <arg name="devices" type="aa{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The devices, in the order in which they are tried. Consecutive ones with the same agent, such as the outlets of two power supplies, are switched together. At most two such steps are allowed. Empty for none." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
    </method>
    <method name="Fence">
      <annotation name="org.gtk.GDBus.DocString" value="Tests a fence device: cuts a node's power, checks that the node has stopped answering, and restores the power. Must be called on the other host of the pair, which takes over if the node was the manager. Errors: Conflict, Device, NotFound. polkit: org.vastsky.vastsky1.manage-cluster." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="device (x): The device's position, from 1. By default, the first one that has not been tested. Devices that are switched together are tested together.&#10;dry_run (b): Check the request and query the device, without switching anything.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="answer" type="a{sv}" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="FenceTest: A fence device that has switched its host off, and is switching it on again.&#10;node (s): The host that was switched off.&#10;agent (s): The name of the device's fence agent.&#10;device (x): The device's position among those of the host, from 1.&#10;took_over (b): Whether that host was the manager, so that this one has taken over." />
      </arg>
    </method>
    <property name="Id" type="s" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The node's name, which is also its id." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="const" />
    </property>
    <property name="Roles" type="as" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The node's roles." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Addresses" type="as" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The node's addresses, one for each data network." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Rack" type="s" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The node's failure domain; empty if none was set." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Version" type="s" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The version of the node's vastskyd; empty if it is not known." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="State" type="s" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="online, unreachable, or joining (has not connected yet)." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Unreachable" type="d" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="For how long the node has been unreachable; 0 if it is online." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Unreached" type="as" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The addresses at which the manager cannot reach the node, while its other addresses work." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Disks" type="x" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The number of its enrolled disks." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Attached" type="x" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The number of volumes that are attached to it." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="StandbyFor" type="x" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The number of volumes that name it as a standby head." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Maintenance" type="s" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The node's maintenance and its remaining time, as a sentence; empty if there is none." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Lost" type="b" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="Whether the node was reported as lost with vastskyctl node fail, and has not returned." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="RebuildStart" type="t" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="When the legs on this unreachable node start, or started, to be rebuilt elsewhere; 0 if it has no legs, or if any host reaches it." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Capacity" type="t" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The raw capacity of its disks, except failed and missing ones." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Used" type="t" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The part of the capacity that is allocated to volumes." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Free" type="t" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The part of the capacity that can be allocated now; 0 while the node is unreachable or in maintenance." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="StandbyCopy" type="s" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="If the node is the standby manager, the state of its copy of the records: synchronized, copying or outdated; otherwise empty." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="FenceDevices" type="aa{sv}" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The devices that switch the node's power, in the order in which they are tried.&#10;&#10;FenceDeviceView: A fence device, without its secret options.&#10;agent (s): The name of its fence agent.&#10;tested (b): Whether it has passed vastskyctl node fence. Only then is it used." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
  </interface>
  <interface name="org.vastsky.Vastsky1.Disk">
    <annotation name="org.gtk.GDBus.DocString" value="A disk of a storage host, enrolled or not." />
    <method name="Enrol">
      <annotation name="org.gtk.GDBus.DocString" value="Adds a disk to the cluster. The object's path has to contain NODE:PATH. Refused if the disk holds data, unless wipe is set. If the disk is already enrolled and in use, the job succeeds at once. Errors: Conflict, Exists, NotFound, Unreachable. polkit: org.vastsky.vastsky1.manage-disks, with wipe org.vastsky.vastsky1.destroy-data." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="wipe (b): Enrol the disk even if it contains data. The data is destroyed.&#10;failing (b): Enrol the disk even if its SMART health check fails, and ignore that check from now on.&#10;dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="job" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The job's object path; / for a dry run." />
      </arg>
    </method>
    <method name="Retire">
      <annotation name="org.gtk.GDBus.DocString" value="Moves a disk's data to other disks, and removes the disk from the cluster. The disk is named by its id or as NODE:PATH. A lost disk is removed at once. Refused if a lost disk has the only copy of a volume. Errors: Busy, NotFound. polkit: org.vastsky.vastsky1.manage-disks." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="job" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The job's object path; / for a dry run." />
      </arg>
    </method>
    <method name="Fail">
      <annotation name="org.gtk.GDBus.DocString" value="Marks a disk as failing, or clears the mark. The disk stays in use until its data has been moved to other disks. Errors: Conflict, NotFound. polkit: org.vastsky.vastsky1.manage-disks." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="reason (s): A note that is shown with the disk.&#10;undo (b): Clear the failing mark.&#10;dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
    </method>
    <method name="SetClass">
      <annotation name="org.gtk.GDBus.DocString" value="Changes a disk's class. No data is moved. Errors: Conflict, NotFound. polkit: org.vastsky.vastsky1.manage-disks." />
      <arg name="disk_class" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The disk's class, such as ssd or hdd: 1 to 32 lower-case letters, digits and hyphens." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
    </method>
    <method name="SetSmartIgnored">
      <annotation name="org.gtk.GDBus.DocString" value="Sets whether a disk stays in use although it fails its SMART health check. Errors: NotFound. polkit: org.vastsky.vastsky1.manage-disks." />
      <arg name="ignored" type="b" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="Keep using the disk even if it fails its SMART health check." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
    </method>
    <property name="Id" type="s" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The disk's id; empty if the disk is not enrolled." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="Node" type="s" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The node that the disk is in." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="Path" type="s" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The disk's persistent device name." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="Serial" type="s" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The disk's serial number; empty if it has none." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="Size" type="t" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The disk's size." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="Free" type="t" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The free space for volumes; 0 if the disk is not enrolled." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="State" type="s" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="enrolling, online, failing (SMART predicts a failure), draining (its data is moved to other disks, then it is retired), missing, failed, unreachable (its node is), refused (not enrolled because it holds data), unknown (its host has not looked yet), unseen (known only from other disks since the manager's database was rebuilt), or candidate (not enrolled)." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="Message" type="s" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="Human-readable state details. For a candidate: what is on the disk, which only the option wipe overwrites, or why the disk was not enrolled although it matches auto_enroll." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="Volumes" type="as" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The names of the volumes that have legs on the disk, as the manager knows them." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="Smart" type="a{sv}" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The disk's SMART data; none until it was first read.&#10;&#10;SmartView: The SMART data of a disk, as last read. Values that the disk does not report are missing.&#10;health (s, one of passed, failing, unknown): The disk's own overall assessment.&#10;reason (s): Why the health is failing or unknown.&#10;model (s): The disk's model name.&#10;read (t, microseconds since 1970): When these values were first read; 0 if unknown.&#10;reallocated (x): The number of reallocated sectors.&#10;pending (x): The number of unreadable sectors that wait for reallocation.&#10;media_errors (x): The number of errors in which data could not be read or written.&#10;wear_percent (x): The used share of the rated life; may exceed 100.&#10;spare_percent (x): The remaining share of the spare blocks.&#10;temperature_c (x): The temperature in degrees Celsius.&#10;power_on_h (x): The hours that the disk has been powered on.&#10;warnings (as): Warnings of the manager about these values, as sentences." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="Device" type="s" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The kernel's current name for the disk, such as /dev/nvme0n1, which may change at the next boot; empty if the disk is not there." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="SectorBytes" type="t" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The size of the disk's logical sectors; 0 if unknown." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="Zeroed" type="t" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The part of the free space that is known to be zeroed, so that new volumes can use it at once. Updated about once a minute." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="Zeroing" type="s" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The state of the background zeroing of the free space: running, waiting (for the disk to become idle), done, failed or off; empty if the disk is not enrolled, absent or unreachable." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="FlushLatency" type="x" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The time for a 4 KiB write and a flush, in microseconds, measured once; 0 if unknown." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="SlowFlush" type="b" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="Whether flushing the disk's write cache limits the speed of write-through volumes." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="Class" type="s" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The disk's class, such as ssd or hdd; empty if it has none." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
  </interface>
  <interface name="org.vastsky.Vastsky1.Volume">
    <annotation name="org.gtk.GDBus.DocString" value="A volume of the cluster." />
    <method name="Attach">
      <annotation name="org.gtk.GDBus.DocString" value="Attaches a volume to a head, where it gets a device. If it is attached to an unreachable head, that head is fenced first. Errors: Busy, Conflict, NotFound, Unreachable. polkit: org.vastsky.vastsky1.attach-volume, with force org.vastsky.vastsky1.destroy-data and org.vastsky.vastsky1.attach-volume." />
      <arg name="head" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The node to attach the volume to." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="force (b): Attach even if too few legs are available to guarantee that they hold every acknowledged write. Recent writes may be lost. Without any in-sync leg, the newest complete leg is used, and a warning gives its age. This also applies to the volume's followers.&#10;also (b): Attach a shared volume although other hosts use it. Their programs must coordinate their access: a file system such as ext4 is destroyed if it is mounted twice.&#10;revoke (b): Take a shared volume from its unreachable users even with also.&#10;dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="job" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The job's object path; / for a dry run." />
      </arg>
    </method>
    <method name="Detach">
      <annotation name="org.gtk.GDBus.DocString" value="Detaches a volume from its head. The job fails if the volume is in use there. Errors: Conflict, NotFound. polkit: org.vastsky.vastsky1.attach-volume." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="head (s): Detach the volume only from this node. If it is not attached there, nothing changes and the request succeeds.&#10;dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="job" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The job's object path; / for a dry run." />
      </arg>
    </method>
    <method name="Failover">
      <annotation name="org.gtk.GDBus.DocString" value="Fences a volume's head, even if it is healthy, and attaches the volume to another head at once. Errors: Conflict, NotFound, Unreachable. polkit: org.vastsky.vastsky1.failover-volume." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="head (s): The node to move the volume to; empty for the first standby head that is online.&#10;dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="job" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The job's object path; / for a dry run." />
      </arg>
    </method>
    <method name="Move">
      <annotation name="org.gtk.GDBus.DocString" value="Moves a served, shared or idle volume to another head, or back if that fails. Its clients wait meanwhile. Errors: Busy, Conflict, NotFound, Unreachable. polkit: org.vastsky.vastsky1.attach-volume." />
      <arg name="head" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The next head. It need not be a standby head, or use the volume." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="job" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The job's object path; / for a dry run." />
      </arg>
    </method>
    <method name="Configure">
      <annotation name="org.gtk.GDBus.DocString" value="Changes several settings of a volume at once, or none if one is refused. Omitted settings stay unchanged. The job is that of SetCopies, SetLayout or SetClass; without such a change it is done at once. Errors: Busy, Conflict, NoSpace, NotFound. polkit: org.vastsky.vastsky1.change-volume." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="for_guest (b): Whether the detached volume is the disk of a virtual machine.&#10;shared (b): Whether several hosts may attach the detached volume.&#10;add_labels (as): The labels to set: KEY or KEY=VALUE.&#10;remove_labels (as): The labels to remove first.&#10;transport (s): The protocol that heads use to reach remote legs.&#10;layout (s): The layout to convert the volume to.&#10;copies (x): The new number of copies.&#10;legs (x): The number of legs. It requires layout, with parity.&#10;auto_legs (b): Use all hosts, and add a leg when a host is added. It requires layout, with parity.&#10;disk_class (s): The class of the volume's disks; empty for any disk. It excludes layout and copies.&#10;cache (s): The cache mode.&#10;local_copy (b): Whether the volume keeps a copy on its head.&#10;snapshot_every_s (d): The interval between scheduled snapshots in seconds; 0 turns the schedule off.&#10;snapshot_keep (x): The number of scheduled snapshots to keep, by default 24. It requires snapshot_every_s.&#10;standby (as): The heads to fail over to, in order of preference.&#10;protected (b): Whether the volume is protected against deletion.&#10;follow (s): The main volume; empty for none.&#10;failback (b): Whether the volume's service returns to its home automatically.&#10;lun (x): The volume's LUN number in an iSCSI export.&#10;serial (s): The serial number that iSCSI initiators see.&#10;force (b): With follow: take a LUN from its iSCSI export although initiators are logged in.&#10;dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="job" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The job's object path; / for a dry run." />
      </arg>
    </method>
    <method name="SetShared">
      <annotation name="org.gtk.GDBus.DocString" value="Makes a detached volume shared, or exclusive again. Errors: Busy, Conflict, NotFound. polkit: org.vastsky.vastsky1.change-volume." />
      <arg name="shared" type="b" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="Allow several hosts to attach the volume, and its head to change under I/O." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
    </method>
    <method name="SetProtected">
      <annotation name="org.gtk.GDBus.DocString" value="Sets or clears a volume's protection against deletion. Errors: Conflict, NotFound. polkit: org.vastsky.vastsky1.change-volume." />
      <arg name="protected" type="b" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="Refuse to delete, roll back, replace or overwrite the volume." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
    </method>
    <method name="SetFailback">
      <annotation name="org.gtk.GDBus.DocString" value="Sets whether a service returns to its home automatically. Errors: Conflict, NotFound. polkit: org.vastsky.vastsky1.change-volume." />
      <arg name="failback" type="b" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="Move the service back to its home once that has been ready, and all legs in sync, for ten minutes." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
    </method>
    <method name="SetFollow">
      <annotation name="org.gtk.GDBus.DocString" value="Makes a volume follow a main volume, or independent again. The caller needs the permission for the volume, and for its present and its new main volume. Errors: Busy, Conflict, NotFound. polkit: org.vastsky.vastsky1.change-volume." />
      <arg name="main" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The main volume, with which this one attaches, moves, fails over and is backed up. A running unit with ProtectSystem=strict may need a restart before it can write to a new follower. Empty for none." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="force (b): Take a LUN from its iSCSI export although initiators are logged in. Remove its device on each of them first. Its number is then assigned again only on request.&#10;dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
    </method>
    <method name="SetLun">
      <annotation name="org.gtk.GDBus.DocString" value="Sets how iSCSI initiators identify a volume. This is refused while one is logged in to its export. Errors: Busy, Conflict, NotFound. polkit: org.vastsky.vastsky1.change-volume." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="lun (x): The volume's LUN number in an iSCSI export, from 0 to 255. Omit it to keep the current one.&#10;serial (s): The serial number that iSCSI initiators see. Its first 25 hexadecimal digits determine the WWID. Empty keeps the current one.&#10;dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
    </method>
    <method name="SetStandby">
      <annotation name="org.gtk.GDBus.DocString" value="Sets a volume's standby heads. An empty list disables failover: the volume then waits for its head to return. Errors: Conflict, NotFound. polkit: org.vastsky.vastsky1.change-volume." />
      <arg name="heads" type="as" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="All heads to fail over to, in order of preference; any for all suitable heads." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
    </method>
    <method name="Rename">
      <annotation name="org.gtk.GDBus.DocString" value="Renames a volume online. Its device is renamed within seconds. Object paths that contain the name change too. While another volume's device still has the new name on a host that uses this volume, the call waits for that host, or is refused. Errors: Conflict, Exists, NotFound. polkit: org.vastsky.vastsky1.change-volume." />
      <arg name="name" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The new name. The device becomes /dev/vastsky/NAME." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
    </method>
    <method name="Grow">
      <annotation name="org.gtk.GDBus.DocString" value="Grows a volume online. The job completes when the device has the new size. A file system on it must be resized separately. A repeated call succeeds, or returns the running job. A clone grows once it has been copied. Errors: Conflict, NoSpace, NotFound. polkit: org.vastsky.vastsky1.change-volume." />
      <arg name="size_bytes" type="t" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The new size in bytes, rounded up to a whole MiB, or for a guest disk to 512 bytes." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="job" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The job's object path; / for a dry run." />
      </arg>
    </method>
    <method name="SetLabels">
      <annotation name="org.gtk.GDBus.DocString" value="Removes labels of a volume, and then adds or replaces labels. Errors: Conflict, NotFound. polkit: org.vastsky.vastsky1.change-volume." />
      <arg name="add" type="as" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="A label to set: KEY or KEY=VALUE. It replaces a label with the same key." />
      </arg>
      <arg name="remove" type="as" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="A label to remove if the volume has it: KEY=VALUE, or KEY for any value." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
    </method>
    <method name="SetForGuest">
      <annotation name="org.gtk.GDBus.DocString" value="Sets whether a detached volume is the disk of a virtual machine. Errors: Busy, Conflict, NotFound. polkit: org.vastsky.vastsky1.change-volume." />
      <arg name="for_guest" type="b" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="Whether the volume is the disk of a virtual machine, whose contents its head ignores. Turning this off also lets heads probe a former iSCSI export. The volume must be detached." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
    </method>
    <method name="SetCopies">
      <annotation name="org.gtk.GDBus.DocString" value="Changes the number of copies online, superseding a change in progress. The job completes when all copies are in sync. Errors: Conflict, NoSpace, NotFound. polkit: org.vastsky.vastsky1.change-volume." />
      <arg name="copies" type="x" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The new number of copies (replicas)." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="job" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The job's object path; / for a dry run." />
      </arg>
    </method>
    <method name="SetLayout">
      <annotation name="org.gtk.GDBus.DocString" value="Converts a volume to another layout or number of legs online, segment by segment, superseding a change in progress. Errors: Conflict, NoSpace, NotFound. polkit: org.vastsky.vastsky1.change-volume." />
      <arg name="layout" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The layout to convert the volume to." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="copies (x): The new number of copies; 0 keeps the current number. Layout linear requires 1.&#10;legs (x): With parity: the number of legs. 0 keeps the number if the layout allows it, and otherwise uses all hosts.&#10;auto_legs (b): With parity: use all hosts, and add a leg when a host is added.&#10;dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="job" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The job's object path; / for a dry run." />
      </arg>
    </method>
    <method name="SetClass">
      <annotation name="org.gtk.GDBus.DocString" value="Changes a volume's class, and moves its legs to disks of that class. The job completes when all legs are there. Errors: Conflict, NoSpace, NotFound. polkit: org.vastsky.vastsky1.change-volume." />
      <arg name="disk_class" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="Store the volume only on disks of this class. An empty string allows any disk." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="job" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The job's object path; / for a dry run." />
      </arg>
    </method>
    <method name="SetLocalCopy">
      <annotation name="org.gtk.GDBus.DocString" value="Sets whether a volume keeps a copy on its head. Errors: Conflict, NotFound. polkit: org.vastsky.vastsky1.change-volume." />
      <arg name="local_copy" type="b" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="Move one copy to the volume's head once it has been attached there for ten minutes." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
    </method>
    <method name="SetTransport">
      <annotation name="org.gtk.GDBus.DocString" value="Changes a volume's transport. An attached volume switches one leg at a time. Errors: Conflict, NotFound. polkit: org.vastsky.vastsky1.change-volume." />
      <arg name="transport" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The protocol that heads use to reach remote legs. Only nbd supports encryption." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
    </method>
    <method name="SetCache">
      <annotation name="org.gtk.GDBus.DocString" value="Changes a volume's cache mode online. Errors: Conflict, NotFound. polkit: org.vastsky.vastsky1.change-volume." />
      <arg name="cache" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="With write-through, every acknowledged write is durable. With write-back, only flushed writes are, as on a local disk." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
    </method>
    <method name="Serve">
      <annotation name="org.gtk.GDBus.DocString" value="Exports a volume and its followers over iSCSI to machines outside the cluster, or changes the export. Errors: Busy, Conflict, NotFound. polkit: org.vastsky.vastsky1.change-volume." />
      <arg name="initiators" type="as" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The iSCSI names (IQNs) of the initiators that may connect. Replaces the current list. Empty keeps it." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="address (s): A floating IP address that follows the volume from head to head, with its prefix length, such as 192.0.2.10/24. The given addresses replace the current ones; a new first one restarts the service. This is the first one. Empty keeps the current addresses, if any.&#10;further_addresses (as): Up to seven addresses after address. Together they replace the current ones.&#10;no_address (b): Remove the floating addresses, so that initiators use the head's own addresses.&#10;check_address (b): Refuse an address that is in use even while some hosts await their upgrade.&#10;force_address (b): Use the new address although it seems to be in use, as when a proxy or a cloud's network answers for it. Otherwise the error is AddressInUse.&#10;target (s): The target's iSCSI name, by default one with the volume's id. It cannot change while an initiator is logged in. Empty keeps the current name.&#10;chap_user (s): The CHAP user name, by default the volume's name. Empty keeps the current one.&#10;chap_secret (s): The CHAP secret, by default a random one. Sessions continue after a change. Empty keeps the current one.&#10;dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="answer" type="a{sv}" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="ServedAt: The connection settings of a volume's iSCSI target.&#10;target (s): The target's name.&#10;portals (as): The addresses and port at which it is found.&#10;user (s): The user's name for CHAP.&#10;secret (s): The secret for CHAP.&#10;changed (b): Whether the request changed anything.&#10;changed_settings (as): A line for each setting that was changed, with its old and its new value.&#10;warnings (as): Consequences of the request.&#10;luns (aa{sv}, LunView): The volume and its followers, in the order of their numbers.&#10;&#10;LunView: A disk of an iSCSI target.&#10;lun (x): Its LUN number.&#10;volume (s): The volume's name.&#10;serial (s): Its serial number.&#10;wwid (s): Its WWID, as multipathd shows it on an initiator." />
      </arg>
    </method>
    <method name="ServeMount">
      <annotation name="org.gtk.GDBus.DocString" value="Mounts a volume on its head, with services and an address that follow it, or changes these settings. Errors: Conflict, NotFound. polkit: org.vastsky.vastsky1.change-volume, with mkfs org.vastsky.vastsky1.destroy-data and org.vastsky.vastsky1.change-volume." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="units (as): A systemd service to run while the volume is mounted. Each head must list it in serve.units. It gets the variables VASTSKY_MOUNT and VASTSKY_ADDRESS, and with Type=oneshot it runs once per mount. It can also be a timer or a path unit, whose service then runs only on the head. Replaces the current list. Empty keeps it.&#10;no_units (b): Remove all units, so that the volume is only mounted.&#10;address (s): A floating IP address with its prefix length. Unless they use the host's network, the units then run in a network namespace that has only the floating addresses. A new first address restarts them. Empty keeps the current addresses, if any.&#10;further_addresses (as): Up to seven addresses after address. Together they replace the current ones.&#10;no_address (b): Remove the floating addresses and the gateway, so that the units use the head's network.&#10;check_address (b): Refuse an address that is in use even while some hosts await their upgrade.&#10;force_address (b): Use the new address although it seems to be in use, as when a proxy or a cloud's network answers for it. Otherwise the error is AddressInUse.&#10;gateway (s): The default gateway, in the network of the first floating address of its IP version; empty for the head's gateway. Omit it to keep the current one.&#10;owner (s): The user who owns the mount point on every head. A head on which the user has other IDs maps them in its mount; empty shows the stored IDs. A new owner gets only the top directory. Omit it to keep the current one.&#10;mkfs (b): Create an ext4 file system before the next mount, unless the volume has a signature. Heads also mount an existing ext2, ext3, XFS or Btrfs. A protected volume that has been attached is first read completely to check that it is blank, which can take an hour per TiB.&#10;host_network (b): Add the floating address to the head's own interface instead of a network namespace. The head's firewall, routes and resolver then apply, and containers can publish ports there. A namespace cannot reach a resolver on the head's loopback address, and does not contain the containers that a daemon starts. A change restarts the units. Omit it to keep the current setting.&#10;mount_point (s): Where to mount the volume; empty for /srv/vastsky/NAME. Each head must list the path in serve.mount_points. A change restarts the units, and is undone if they then fail to start. Omit it to keep the current one.&#10;mount_options (s): A comma-separated list of noatime, nodiratime, lazytime, noexec, usrquota, grpquota, prjquota, and compress= for Btrfs; empty for none. defaults and the like are ignored. Replaces the current list, and mounts the volume again. On ext4, set quotas when the file system is created, or first enable them with tune2fs -Q. Omit it to keep the current list.&#10;dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
    </method>
    <method name="SetPaused">
      <annotation name="org.gtk.GDBus.DocString" value="Pauses or resumes the management of a volume's units. The service's state is paused once the head has applied the pause. Errors: Busy, Conflict, NotFound. polkit: org.vastsky.vastsky1.change-volume." />
      <arg name="paused" type="b" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="While a service is paused, its head neither starts nor watches the units, and the volume cannot be moved. If the head crashes or shuts down, the next one mounts the volume and adds the address, but starts no unit. Resuming starts the units that do not run, and restarts none." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
    </method>
    <method name="StopServing">
      <annotation name="org.gtk.GDBus.DocString" value="Stops a volume's iSCSI export, or stops its services and unmounts it. Any clients are disconnected. Errors: Conflict, NotFound. polkit: org.vastsky.vastsky1.change-volume." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
    </method>
    <method name="Share">
      <annotation name="org.gtk.GDBus.DocString" value="Shares the directory files of a volume's existing file system, and attaches the volume if necessary. With follow, it shares the whole file system, unless that has been a share's. The job completes when clients can mount it. Errors: Busy, Conflict, Exists, NotFound, Unreachable. polkit: org.vastsky.vastsky1.manage-shares." />
      <arg name="address" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The floating IP address that clients mount, with its prefix length, such as 192.0.2.10/24. All of the share's heads need an interface in that network. Empty with follow." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;further_addresses (as): Up to seven addresses after address, such as for clients in other networks.&#10;check_address (b): Refuse an address that is in use even while some hosts await their upgrade.&#10;force_address (b): Use the new address although it seems to be in use, as when a proxy or a cloud's network answers for it. Otherwise the error is AddressInUse.&#10;nfs (aa{sv}): The networks that may mount the share over NFS. Each has network, and optionally read_only, root_squash, all_squash and insecure.&#10;path (s): The path that NFS clients mount. With /, a client that still mounts an earlier share at the same address would reach this one's files. Empty for /NAME.&#10;smb (b): Serve the share to its users over SMB.&#10;time_machine (b): Let Macs use the share for Time Machine (preview). It needs SMB, and excludes NFS.&#10;gateway (s): The router for clients in other networks, if it is not the head's gateway in that network.&#10;head (s): The node that serves the share. Empty for the volume's head, or else the suitable head with the fewest volumes.&#10;standby (as): Heads to fail over to, in order of preference. Omit it for the volume's standby heads, or else up to two suitable heads. An empty list disables failover.&#10;domain_join (s): The Base64 text of an offline join file, without its final NUL. The share then serves SMB to the users of that Active Directory domain (preview). This excludes NFS.&#10;dns (as): The addresses of up to three DNS servers of the domain. Omit it for the controller that created the join file.&#10;follow (s): Serve it as a further export of this share, with that share's addresses, heads and SMB users. It keeps its own path, networks and protocols.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="job" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The job's object path; / for a dry run." />
      </arg>
    </method>
    <method name="SetShare">
      <annotation name="org.gtk.GDBus.DocString" value="Changes a share. Omitted settings stay unchanged. The job completes when its head has applied the change. Errors: Conflict, NotFound. polkit: org.vastsky.vastsky1.manage-shares." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="nfs (aa{sv}): Replace all NFS networks. An empty list turns NFS off.&#10;add_nfs (aa{sv}): Add NFS networks, or change their options.&#10;remove_nfs (as): Remove an NFS network.&#10;path (s): A new path for NFS clients, which must mount the share again. This restarts the share, unless it follows another.&#10;smb (b): Turn SMB on or off. The users are kept.&#10;address (s): Replace the floating IP addresses, each with its prefix length. While the first stays the same, only the clients of a removed one are disconnected. This is the first one.&#10;further_addresses (as): Up to seven addresses after address. Together they replace the current ones.&#10;check_address (b): Refuse an address that is in use even while some hosts await their upgrade.&#10;force_address (b): Use the new address although it seems to be in use, as when a proxy or a cloud's network answers for it. Otherwise the error is AddressInUse.&#10;gateway (s): The router for clients in other networks; empty for the head's gateway in that network.&#10;standby (as): Heads to fail over to, in order of preference. Replaces the current list.&#10;time_machine (b): Turn Time Machine support on or off. This disconnects the SMB clients.&#10;domain_join (s): The text of a new join file for the same computer account, with its new password.&#10;dns (as): Replace the DNS servers of a share in a domain.&#10;units (as): A systemd unit to run in the share's network namespace once clients can reach the share, such as the probe port of a load balancer. Each head must list it in serve.units. Replaces the current list.&#10;dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="job" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The job's object path; / for a dry run." />
      </arg>
    </method>
    <method name="Unshare">
      <annotation name="org.gtk.GDBus.DocString" value="Removes a share and its users, disconnecting any clients. The volume stays. A further export also leaves its group. Errors: Conflict, NotFound. polkit: org.vastsky.vastsky1.manage-shares." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
    </method>
    <method name="DeleteShare">
      <annotation name="org.gtk.GDBus.DocString" value="Removes a share, disconnecting any clients, and detaches and deletes its volume with its data. Errors: Busy, Conflict, NotFound, Unreachable. polkit: org.vastsky.vastsky1.destroy-data." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="job" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The job's object path; / for a dry run." />
      </arg>
    </method>
    <method name="AddShareUser">
      <annotation name="org.gtk.GDBus.DocString" value="Adds an SMB user to a share. The job completes when the user can log in. Errors: Conflict, Exists, NotFound. polkit: org.vastsky.vastsky1.manage-shares." />
      <arg name="user" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The user's name, which is not case-sensitive." />
      </arg>
      <arg name="password" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="1 to 127 characters. Only its NT hash is stored." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="uid (x): The numeric owner of the user's files, as NFS clients see it. Omit it for a number that is derived from the name.&#10;read_only (b): Let the user read, but not change anything, whatever the files' permissions.&#10;dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="job" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The job's object path; / for a dry run." />
      </arg>
    </method>
    <method name="SetSharePassword">
      <annotation name="org.gtk.GDBus.DocString" value="Changes the password of a share's SMB user, and ends the sessions of the former one. Errors: Conflict, NotFound. polkit: org.vastsky.vastsky1.manage-shares." />
      <arg name="user" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The user's name, which is not case-sensitive." />
      </arg>
      <arg name="password" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="1 to 127 characters. Only its NT hash is stored." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="job" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The job's object path; / for a dry run." />
      </arg>
    </method>
    <method name="ListShareSessions">
      <annotation name="org.gtk.GDBus.DocString" value="Returns a share's SMB sessions and their open files. Errors: Conflict, NotFound, Unreachable. polkit: org.vastsky.vastsky1.manage-shares." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="user (s): Select the sessions of this user.&#10;client (s): Select the sessions from this IP address.&#10;path (s): Select the sessions that have this file open, or anything in this directory. The path is relative to the share.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="answer" type="a{sv}" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="ShareSessionList: SMB sessions of a share.&#10;sessions (aa{sv}, ShareSession): At most 1000 sessions, sorted by user and client.&#10;truncated (b): Whether sessions or files were omitted.&#10;&#10;ShareSession: A user's SMB connection.&#10;user (s): The user's name.&#10;client (s): The client's IP address.&#10;open_files (x): The number of open files and directories.&#10;files (aa{sv}, ShareOpenFile): The open files, sorted by path. An answer lists at most 1000 in total.&#10;&#10;ShareOpenFile: A file or directory that an SMB client has open.&#10;path (s): Its path in the share.&#10;writing (b): Whether it is open for writing.&#10;denies_writes (b): Whether other SMB clients are kept from writing to it." />
      </arg>
    </method>
    <method name="EndShareSessions">
      <annotation name="org.gtk.GDBus.DocString" value="Closes the connections of the selected SMB sessions, and returns the sessions that have ended. At least one option is required. Errors: Conflict, NotFound, Unreachable. polkit: org.vastsky.vastsky1.manage-shares." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="user (s): Select the sessions of this user.&#10;client (s): Select the sessions from this IP address.&#10;path (s): Select the sessions that have this file open, or anything in this directory. The path is relative to the share.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="answer" type="a{sv}" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="ShareSessionList: SMB sessions of a share.&#10;sessions (aa{sv}, ShareSession): At most 1000 sessions, sorted by user and client.&#10;truncated (b): Whether sessions or files were omitted.&#10;&#10;ShareSession: A user's SMB connection.&#10;user (s): The user's name.&#10;client (s): The client's IP address.&#10;open_files (x): The number of open files and directories.&#10;files (aa{sv}, ShareOpenFile): The open files, sorted by path. An answer lists at most 1000 in total.&#10;&#10;ShareOpenFile: A file or directory that an SMB client has open.&#10;path (s): Its path in the share.&#10;writing (b): Whether it is open for writing.&#10;denies_writes (b): Whether other SMB clients are kept from writing to it." />
      </arg>
    </method>
    <method name="RemoveShareUser">
      <annotation name="org.gtk.GDBus.DocString" value="Removes an SMB user from a share. The user's files stay. Errors: Conflict, NotFound. polkit: org.vastsky.vastsky1.manage-shares." />
      <arg name="user" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The user's name, which is not case-sensitive." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="job" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The job's object path; / for a dry run." />
      </arg>
    </method>
    <method name="UpdateStandby">
      <annotation name="org.gtk.GDBus.DocString" value="Updates a standby volume and its followers to the latest backup that exists now. Errors: Busy, Conflict, NotFound. polkit: org.vastsky.vastsky1.back-up." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="every_s (d): Also change the interval between updates. In seconds; 0 leaves it unchanged.&#10;dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="job" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The job's object path; / for a dry run." />
      </arg>
    </method>
    <method name="Promote">
      <annotation name="org.gtk.GDBus.DocString" value="Updates a standby volume if its target can be read, and turns it into an ordinary one. Errors: Conflict, NotFound. polkit: org.vastsky.vastsky1.create-volume." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="force (b): Also accept a volume whose restore was interrupted by the loss of the manager's database, and a group whose members are missing, or equal backups of different times.&#10;no_update (b): Keep the backup that the volume has now, and discard a running update.&#10;dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="job" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The job's object path; / for a dry run." />
      </arg>
    </method>
    <method name="Replace">
      <annotation name="org.gtk.GDBus.DocString" value="Puts another volume, such as a restored backup, in a volume's place. Both must be detached. The replaced volume remains as replaced-ID. If the replacement has followers, they replace those of the volume. Errors: Busy, Conflict, Exists, NotFound. polkit: org.vastsky.vastsky1.change-volume." />
      <arg name="replacement" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The volume that takes over the name, identity, settings, services and schedules." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
    </method>
    <method name="Backup">
      <annotation name="org.gtk.GDBus.DocString" value="Backs up a volume, which may be in use or detached, and its followers at the same instant. Errors: Busy, Conflict, NoSpace, NotFound. polkit: org.vastsky.vastsky1.back-up." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="target (s): The target's name. Empty for the volume's or the cluster's only target.&#10;full (b): Read all data, not only the changed blocks. Only new data is stored.&#10;dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="job" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The job's object path; / for a dry run." />
      </arg>
    </method>
    <method name="SetBackupSchedule">
      <annotation name="org.gtk.GDBus.DocString" value="Sets the interval and retention of a volume's backups to one target. Retention applies only to scheduled backups, and keeps all of them if no keep option is set. Errors: Conflict, NotFound. polkit: org.vastsky.vastsky1.back-up." />
      <arg name="every_s" type="d" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The interval between backups, from 5 minutes to a year; 0 turns the schedule off, clears the last result and frees the base snapshot. In seconds." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="target (s): The target's name. Empty for the volume's or the cluster's only target.&#10;at (s): The time of day of the first backup, as HH:MM, or as Sun 02:00 if the interval is whole weeks. Without it, the first backup starts now.&#10;time_zone (s): The time zone of at, such as Europe/Berlin. Empty for UTC.&#10;keep_last (x): Keep this many of the latest backups.&#10;keep_hourly (x): Keep the last backup of this many hours.&#10;keep_daily (x): Keep the last backup of this many days.&#10;keep_weekly (x): Keep the last backup of this many weeks.&#10;keep_monthly (x): Keep the last backup of this many months.&#10;keep_yearly (x): Keep the last backup of this many years.&#10;full_every_s (d): The interval after which a backup reads all data again, from 5 minutes to a year. It is initially 30 days. In seconds; 0 leaves it unchanged.&#10;dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
    </method>
    <method name="Scrub">
      <annotation name="org.gtk.GDBus.DocString" value="Verifies the copies or the parity of an attached volume. Copies that differ are repaired from the majority. Errors: Busy, Conflict, NotFound. polkit: org.vastsky.vastsky1.change-volume, with keep org.vastsky.vastsky1.destroy-data and org.vastsky.vastsky1.change-volume." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="rewrite_parity (b): Recompute parity that does not match the data. The data stays as it is.&#10;keep (s): Where copies differ, overwrite the others with the copy on this node, or on this disk (NODE:PATH or id), even if they are the majority. This cannot be undone.&#10;dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="job" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The job's object path; / for a dry run." />
      </arg>
    </method>
    <method name="Snapshot">
      <annotation name="org.gtk.GDBus.DocString" value="Creates a snapshot of a volume, which may be in use, and of its followers at the same instant. A volume's first snapshot allocates space for later writes. Errors: Conflict, Exists, NoSpace, NotFound. polkit: org.vastsky.vastsky1.change-volume." />
      <arg name="name" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The snapshot's name; empty for the current UTC time, such as 20261224-183000." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="content (s): After an import: the content id of the exported snapshot. It implies alone.&#10;alone (b): Leave out the volume's followers.&#10;dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="job" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The job's object path; / for a dry run." />
      </arg>
    </method>
    <method name="Compact">
      <annotation name="org.gtk.GDBus.DocString" value="Frees the unused space of a detached volume without snapshots, by replacing it with a copy. The volume gets a new id, which is the job's subject, and can be attached once ClonePending is false. Errors: Busy, Conflict, Exists, NoSpace, NotFound. polkit: org.vastsky.vastsky1.change-volume." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="job" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The job's object path; / for a dry run." />
      </arg>
    </method>
    <method name="Clone">
      <annotation name="org.gtk.GDBus.DocString" value="Clones a volume or one of its snapshots. The clone is usable on any head once its property ClonePending is false. The job completes when the data has been copied, and the clone is independent of its source. Errors: Conflict, Exists, NoSpace, NotFound. polkit: org.vastsky.vastsky1.create-volume." />
      <arg name="name" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The clone's name. Its device will be /dev/vastsky/NAME." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="snapshot (s): The name of the snapshot to clone; empty for the volume's current contents.&#10;copies (x): The clone's number of copies (replicas). With this option, the clone of a volume with parity is mirrored. 0 for the same as the source.&#10;size_bytes (t): The clone's size, at least that of the source. The additional space reads as zeros. In bytes, rounded as for a new volume; 0 for the source's size.&#10;labels (as): A label for the clone: KEY or KEY=VALUE. It does not inherit its source's labels.&#10;for_guest (b): Make the clone the disk of a virtual machine, even if its source is not one.&#10;shared (b): Whether several hosts may attach the clone. Omit it for the source's setting.&#10;disk_class (s): The class of the clone's disks; empty for any disk. Omit it for the source's class.&#10;local_copy (b): Whether the clone keeps a copy on its head. Omit it for the source's setting.&#10;cache (s): The clone's cache mode. Omit it for the source's mode.&#10;near (s): Store one copy on this node, as far as it has space.&#10;dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="job" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The job's object path; / for a dry run." />
      </arg>
    </method>
    <method name="SetSnapshotSchedule">
      <annotation name="org.gtk.GDBus.DocString" value="Sets the interval and retention of a volume's scheduled snapshots. Errors: Conflict, NotFound. polkit: org.vastsky.vastsky1.change-volume." />
      <arg name="every_s" type="d" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="Create a snapshot at this interval (at least a minute) while the volume is attached; 0 turns the schedule off. In seconds." />
      </arg>
      <arg name="keep" type="x" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The number of scheduled snapshots to keep. Older ones are deleted unless attached. 1 to 100." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
    </method>
    <method name="AttachSnapshot">
      <annotation name="org.gtk.GDBus.DocString" value="Attaches a snapshot read-only on the volume's head. Errors: Conflict, NotFound. polkit: org.vastsky.vastsky1.attach-volume." />
      <arg name="snapshot" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The snapshot's name, without the volume name." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="job" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The job's object path; / for a dry run." />
      </arg>
    </method>
    <method name="DetachSnapshot">
      <annotation name="org.gtk.GDBus.DocString" value="Detaches a snapshot. The job fails if its device is in use. Errors: Conflict, NotFound. polkit: org.vastsky.vastsky1.attach-volume." />
      <arg name="snapshot" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The snapshot's name, without the volume name." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="job" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The job's object path; / for a dry run." />
      </arg>
    </method>
    <method name="ListChanges">
      <annotation name="org.gtk.GDBus.DocString" value="Returns a page of the ranges in which a snapshot differs from an earlier one. Must be called on the volume's head. While a long comparison runs, pages are empty but have a next page. Errors: Busy, Conflict, NotFound." />
      <arg name="since" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The earlier snapshot; empty for all ranges ever written (the rest reads as zeros)." />
      </arg>
      <arg name="snapshot" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The later snapshot; empty for the volume's current contents." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="after (s): The page token from the previous answer.&#10;limit (x): The maximum number of records to return, 1 to 500.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="changes" type="aa{sv}" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="ChangedRange: A part of a volume.&#10;offset_bytes (t): Where it begins.&#10;length_bytes (t): How long it is." />
      </arg>
      <arg name="next" type="s" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The token of the next page; empty after the last one." />
      </arg>
    </method>
    <method name="GetStatistics">
      <annotation name="org.gtk.GDBus.DocString" value="Returns the I/O counters and space usage of an attached volume, read from its head. Fails with Conflict if the volume is not attached, and Unreachable if its head does not answer. Errors: Conflict, NotFound, Unreachable." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="answer" type="a{sv}" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="VolumeStatistics: The kernel's counters for an attached volume. Two samples of one epoch give rates.&#10;head (s): The node that the volume is attached to.&#10;epoch (x): The number of the attachment. Counters restart at 0 with each attachment.&#10;clock_s (d): The head's monotonic clock when the sample was taken.&#10;reads (x): The number of completed reads.&#10;read_bytes (t): The amount of data read.&#10;read_s (d): The total time that the completed reads took.&#10;writes (x): The number of completed writes.&#10;written_bytes (t): The amount of data written.&#10;write_s (d): The total time that the completed writes took.&#10;in_flight (x): The number of requests in flight.&#10;data_bytes (t): The space in the thin pool that holds the volume's current data; none if the volume has no thin pool, or if the pool cannot be read now.&#10;snapshot_bytes (t): The space in the thin pool that only snapshots use; none whenever data_bytes is." />
      </arg>
    </method>
    <method name="Rollback">
      <annotation name="org.gtk.GDBus.DocString" value="Rolls a detached volume and its followers back to a snapshot, saving their contents as new snapshots. Errors: Busy, Conflict, NotFound. polkit: org.vastsky.vastsky1.destroy-data." />
      <arg name="snapshot" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The snapshot's name, without the volume name." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="alone (b): Roll back only this member of a group, although it may then not match the others.&#10;dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
    </method>
    <method name="DeleteSnapshot">
      <annotation name="org.gtk.GDBus.DocString" value="Deletes a detached snapshot, and those of the volume's followers from the same instant. Errors: Busy, Conflict, NotFound. polkit: org.vastsky.vastsky1.destroy-data." />
      <arg name="snapshot" type="s" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The snapshot's name, without the volume name." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="alone (b): Keep the snapshots of the volume's followers.&#10;dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
    </method>
    <method name="Salvage">
      <annotation name="org.gtk.GDBus.DocString" value="Copies a volume's lost blocks from its kept replicas. The warnings of a dry run name their disks, and say since when they may be stale. The job fails if blocks remain lost. Errors: Busy, Conflict, NotFound. polkit: org.vastsky.vastsky1.destroy-data." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="source (s): Copy only from the replicas on this disk or node, which may also be current ones. The disk's id, NODE:PATH or NODE.&#10;dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="job" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The job's object path; / for a dry run." />
      </arg>
    </method>
    <method name="DiscardKeptLegs">
      <annotation name="org.gtk.GDBus.DocString" value="Wipes a volume's replaced legs, which are otherwise kept until their replacements are in sync. Errors: Busy, Conflict, NotFound. polkit: org.vastsky.vastsky1.destroy-data." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
    </method>
    <method name="Delete">
      <annotation name="org.gtk.GDBus.DocString" value="Deletes a volume with its data and its snapshots. The volume must be detached. Errors: Busy, Conflict, NotFound. polkit: org.vastsky.vastsky1.destroy-data." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="when_unused (b): Keep the volume's snapshots and unfinished clones. If it has any, it is renamed to deleted-ID, and deleted after the last of them.&#10;dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="job" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The job's object path; / for a dry run." />
      </arg>
    </method>
    <property name="Id" type="s" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The volume's id, 24 hexadecimal digits." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="const" />
    </property>
    <property name="Name" type="s" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The volume's name, as in /dev/vastsky/NAME." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Size" type="t" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The volume's usable size, as requested." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Copies" type="x" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The number of legs of each segment. They are complete copies only without parity." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Layout" type="s" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="How the data is distributed over the legs." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="State" type="s" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="Whether the volume can be attached." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Health" type="s" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="redundant (also for a healthy volume with one copy), degraded, rebuilding, stalled (writes wait), unavailable, or unknown (its head has not reported; or its last head was fenced, or could not be fenced, and no other head has checked the legs since)." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Head" type="s" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The node that the volume is attached to; empty if it is detached." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Standby" type="as" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The heads that take the volume over if its own fails, in order of preference." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Attachment" type="s" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The progress of the attachment; none while the volume is detached. unfenced means that no head should have the volume, but its last head may still write to it." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Device" type="s" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The volume's device on its head, such as /dev/vastsky/data; empty while detached." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Message" type="s" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="Why the volume is unhealthy. For a detached volume also the head that repairs it." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Segments" type="aa{sv}" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The volume's segments, in order.&#10;&#10;SegmentView: A part of a volume, or a journal, with its own legs.&#10;index (x): The segment's number, from 0. Journals are numbered from 5000.&#10;length_bytes (t): The segment's length.&#10;legs (aa{sv}, LegView): The segment's legs. During a layout change, the new or the former legs follow.&#10;data_legs (x): With parity: how many of the legs are needed to read and write; else 0.&#10;parity_legs (x): With parity: how many of the legs may be lost; else 0.&#10;journal (x): With parity: the index of the segment's journal; else 0.&#10;kept (aa{sv}, KeptLegView): The replaced legs that are kept until their replacements are in sync, oldest first.&#10;&#10;LegView: One copy of a segment, or with parity its share of the data and parity.&#10;node (s): The node that has the leg's disk.&#10;disk_path (s): The persistent device name of the leg's disk.&#10;state (s, one of in-sync, behind, rebuilding, joining, failed): Whether the leg holds all acknowledged writes.&#10;condition (s): The leg's condition on the head: active, recovering, held (writes wait for it), out (not used) or absent (not connected); empty if the head has not reported it.&#10;reachable (b): Whether the leg's disk is in service and its node online.&#10;done_bytes (t): The resynced part of the leg while it is being rebuilt, else 0.&#10;total_bytes (t): The total to resync while the leg is being rebuilt, else 0.&#10;offset_bytes (t): Where the leg begins on its disk.&#10;write_back (b): Whether its storage host acknowledges writes before they are flushed.&#10;&#10;KeptLegView: A replaced leg that has not been wiped yet. It lacks the writes since it was lost.&#10;node (s): The node that has its disk.&#10;disk_path (s): The persistent device name of its disk.&#10;offset_bytes (t): Where it begins on its disk.&#10;length_bytes (t): The space that it occupies." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Scrubbed" type="a{sv}" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The result of the last scrub; none before the first.&#10;&#10;ScrubResult: The result of a completed scrub.&#10;ended (t, microseconds since 1970): When the scrub ended.&#10;checked_bytes (t): How much was compared.&#10;repaired_bytes (t): How much differed and was repaired.&#10;undecided_bytes (t): How much differed without a majority of equal copies.&#10;skipped (ax): The numbers of the segments that were skipped.&#10;message (s): The result as a sentence." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="LostRanges" type="aa{sv}" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The first 64 ranges that are known to be unreadable on all copies.&#10;&#10;LostRange: A range that no copy can read. Reading it fails until it is overwritten.&#10;place (s, one of volume, snapshot, encryption-header, pool-data, pool-metadata): What the offset refers to. pool-data may be unused; attach the volume to locate it.&#10;snapshot (s): The snapshot's name, if the range is in one.&#10;offset_bytes (t): Its start.&#10;length_bytes (t): Its length." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Errors" type="aa{sv}" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The errors that health does not express, such as lost blocks or a split brain. A volume is healthy if it is redundant and has none.&#10;&#10;Problem: A current problem that an administrator should know about.&#10;kind (s): The kind of problem, as a fixed identifier; vastskyd(8) lists them.&#10;severity (s, one of info, warning, error): How serious the problem is; info if nothing has to be done.&#10;message (s): A human-readable description of the problem.&#10;hint (s): The suggested action; empty if the message includes it, or if no action is needed.&#10;subject_type (s, one of cluster, node, disk, volume): What the problem is about.&#10;subject (s): The id of that node, disk or volume; empty for the cluster.&#10;about (s): The subject's display name.&#10;volumes (x): How many volumes lack legs because of this problem alone. They are not listed.&#10;rebuild_start (t, microseconds since 1970): For an unreachable node: when its legs start, or started, to be rebuilt; else 0.&#10;reached_by (s): For an unreachable node: a host that still reaches it, or empty.&#10;cause (s): An opaque value that events and problems of one kind share if they have the same cause; empty if that is unknown." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="SectorBytes" type="t" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The size of the device's logical sectors, which never changes; 0 if unknown." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Created" type="t" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="When the volume was created; 0 if unknown." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Transport" type="s" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="How the volume's head reaches its legs on other hosts." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Cache" type="s" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The requested cache mode." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Shared" type="b" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="Whether several hosts may attach the volume." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Users" type="aa{sv}" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The hosts that have the device of a shared volume. Its head need not be one of them.&#10;&#10;UserView: A host that uses a shared volume.&#10;node (s): The host.&#10;state (s): attaching, attached, waiting (its I/O is queued), unreachable or detaching.&#10;message (s): What it waits for." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Initiators" type="as" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The iSCSI initiators that may connect to the volume; empty without an iSCSI export." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Target" type="s" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The name of the iSCSI target of which the volume is a LUN; empty for none." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Lun" type="x" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="Its LUN number; none unless it is exported, or the number was chosen." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Serial" type="s" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The serial number that iSCSI initiators see; empty unless it is exported, or has been set." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Wwid" type="s" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="Its WWID, as multipathd shows it on an initiator; empty unless it is exported." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Class" type="s" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The class of the disks that should store the volume; empty for any disk." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="LocalCopy" type="b" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="Whether the volume should have a copy on its head." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Thin" type="b" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="Whether the volume is thinly provisioned." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Labels" type="as" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The volume's labels, each KEY or KEY=VALUE, sorted by key." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="ForGuest" type="b" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="Whether the volume is the disk of a virtual machine, whose contents its head ignores." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="KeyId" type="s" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The id of the key that unlocks the volume; empty unless it is encrypted at rest." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Snapshots" type="aa{sv}" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The volume's snapshots, the oldest first.&#10;&#10;SnapshotView: A point-in-time copy of a volume.&#10;name (s): The snapshot's name, which follows the volume's and an @.&#10;size_bytes (t): The size of the volume at that time.&#10;made (t, microseconds since 1970): The time of its contents; while it is pending, the time of the request.&#10;automatic (b): Whether the volume's schedule created it, and will delete it.&#10;device (s): Its device on the volume's head, such as /dev/vastsky/data@monday; empty if it has none.&#10;number (x): Its number in the volume. No later snapshot of the volume gets the same.&#10;content (s): Identifies its contents: equal for a snapshot and its imported copies.&#10;pending (b): Whether it does not exist yet. It then includes writes until it is created." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="SpaceBytes" type="t" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The data size of the volume's thin pool; 0 if the volume is neither thin nor has snapshots, and while it is detached." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="SpaceUsedBytes" type="t" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The used part of the thin pool, including deleted files that were not trimmed." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="SnapshotEvery" type="d" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The interval between scheduled snapshots; 0 if there is no schedule." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="SnapshotKeep" type="x" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="How many scheduled snapshots are kept." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="ServedAddress" type="s" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The volume's first floating address, with its prefix length; empty if it has none." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Backups" type="aa{sv}" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The volume's backup schedules and last results, for each target.&#10;&#10;BackupStatus: The schedule and the last results of a volume's backups to one target.&#10;target (s): The target's name.&#10;every_s (d): The interval between scheduled backups; 0 if there is no schedule.&#10;at (s): The schedule's time of day, as HH:MM; empty if it has none.&#10;time_zone (s): The time zone of at; empty for UTC.&#10;keep_last (x): How many of the latest scheduled backups are kept. If all keep members are 0, all are.&#10;keep_hourly (x): For how many hours the last backup is kept.&#10;keep_daily (x): For how many days the last backup is kept.&#10;keep_weekly (x): For how many weeks the last backup is kept.&#10;keep_monthly (x): For how many months the last backup is kept.&#10;keep_yearly (x): For how many years the last backup is kept.&#10;next (t, microseconds since 1970): When the next scheduled backup or retry is due; 0 if there is no schedule.&#10;late (b): Whether a scheduled backup is overdue by its interval, limited to between 1 and 12 hours.&#10;job (s): The id of the running backup job; empty if there is none.&#10;last_backup (s): The name of the last complete backup; empty if there is none.&#10;last_success (t, microseconds since 1970): The time of that backup's contents; 0 if there is none.&#10;added_bytes (t): How much that backup added to the target.&#10;incremental (b): Whether the next backup will read only changed blocks.&#10;failures (x): How many backups have failed since the last complete one.&#10;failed (t, microseconds since 1970): When the last of them failed; 0 if failures is 0.&#10;error (s): Why it failed.&#10;verified (t, microseconds since 1970): When all backups were last verified in full; 0 if never.&#10;damage (s): The damage that a check has found; empty if there is none.&#10;prune_error (s): Why expired backups were not removed or their space was not freed; empty if they were.&#10;full_every_s (d): The interval after which a backup reads all data again.&#10;last_full (t, microseconds since 1970): When a backup last read all data; 0 if it is not known.&#10;weekday (s): The day of at, such as Sun, if the interval is whole weeks." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Origin" type="a{sv}" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="Set for a standby volume and an incomplete restore, neither of which can be attached.&#10;&#10;OriginView: The backups from which a standby volume or an incomplete restore is written.&#10;target (s): The target's name.&#10;volume_id (s): The id of the original volume.&#10;every_s (d): The interval between updates; 0 if there are none.&#10;backup (s): The backup that the volume equals; empty until the first restore has completed.&#10;made (t, microseconds since 1970): The time of that backup's contents.&#10;late (b): Whether that backup is older than two intervals and an hour.&#10;error (s): Why the last update failed; empty if it did not." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="DataLegs" type="x" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="With parity: the number of data legs, as in 3+1; else 0. During a change, the new number." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="ParityLegs" type="x" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="1 for raid5, 2 for raid6, else 0." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="AutoLegs" type="b" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="Whether the volume gets another leg when a storage host is added." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Journals" type="aa{sv}" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The mirrored write journals of the segments with parity.&#10;&#10;SegmentView: A part of a volume, or a journal, with its own legs.&#10;index (x): The segment's number, from 0. Journals are numbered from 5000.&#10;length_bytes (t): The segment's length.&#10;legs (aa{sv}, LegView): The segment's legs. During a layout change, the new or the former legs follow.&#10;data_legs (x): With parity: how many of the legs are needed to read and write; else 0.&#10;parity_legs (x): With parity: how many of the legs may be lost; else 0.&#10;journal (x): With parity: the index of the segment's journal; else 0.&#10;kept (aa{sv}, KeptLegView): The replaced legs that are kept until their replacements are in sync, oldest first.&#10;&#10;LegView: One copy of a segment, or with parity its share of the data and parity.&#10;node (s): The node that has the leg's disk.&#10;disk_path (s): The persistent device name of the leg's disk.&#10;state (s, one of in-sync, behind, rebuilding, joining, failed): Whether the leg holds all acknowledged writes.&#10;condition (s): The leg's condition on the head: active, recovering, held (writes wait for it), out (not used) or absent (not connected); empty if the head has not reported it.&#10;reachable (b): Whether the leg's disk is in service and its node online.&#10;done_bytes (t): The resynced part of the leg while it is being rebuilt, else 0.&#10;total_bytes (t): The total to resync while the leg is being rebuilt, else 0.&#10;offset_bytes (t): Where the leg begins on its disk.&#10;write_back (b): Whether its storage host acknowledges writes before they are flushed.&#10;&#10;KeptLegView: A replaced leg that has not been wiped yet. It lacks the writes since it was lost.&#10;node (s): The node that has its disk.&#10;disk_path (s): The persistent device name of its disk.&#10;offset_bytes (t): Where it begins on its disk.&#10;length_bytes (t): The space that it occupies." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="RawBytes" type="t" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The space that the volume occupies on the disks, including journals; 0 if unknown." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="ToleratedFailures" type="x" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="How many more storage hosts may fail without loss of data." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="ClonePending" type="b" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="Whether the volume is a clone whose snapshot does not exist yet. It may then still include later writes to its source. Also true while a thin clone or a compaction is being prepared." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="CloneObstacle" type="s" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The fault of the source that keeps a pending clone from getting its snapshot, if any." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="ReclaimableBytes" type="t" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="An estimate of the space per copy that compaction would return; 0 if it is little, and for a detached thin volume." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Deleting" type="b" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="Whether the volume was deleted, and remains only for its snapshots and clones." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Identity" type="s" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The id under which it is backed up. Unlike id, it survives compaction and replacement." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Protected" type="b" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="Whether deleting, rolling back, replacing and overwriting it are refused." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Home" type="s" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The head that an administrator has chosen last for the service, by attaching or moving it. Empty for a follower, and for a volume that is detached or not served." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="HomeObstacle" type="s" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="Why a service that is away from its home cannot return now; otherwise empty." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Moved" type="t" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="When the volume last changed its head; 0 if it has not since it was attached." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="MoveCause" type="s" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The cause of that move, such as host1 was unreachable." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Failback" type="b" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="Whether the service returns to its home automatically." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="FailbackNote" type="s" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="What the failback of a service that is away waits for; otherwise empty." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Follows" type="s" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The name of the main volume that this one follows; empty for none." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Followers" type="as" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The names of the volumes that follow this one, in order." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
  </interface>
  <interface name="org.vastsky.Vastsky1.Attachment">
    <annotation name="org.gtk.GDBus.DocString" value="A volume that is attached to this host." />
    <method name="Detach">
      <annotation name="org.gtk.GDBus.DocString" value="Detaches the volume from this host, unless it is in use. Errors: Conflict, NotFound. polkit: org.vastsky.vastsky1.attach-volume." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="job" type="o" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="The job's object path; / for a dry run." />
      </arg>
    </method>
    <property name="Volume" type="o" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The volume's path." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="const" />
    </property>
    <property name="Name" type="s" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The volume's name." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="Device" type="s" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The volume's device, such as /dev/vastsky/data." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="State" type="s" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="active, degraded, rebuilding, stalled (writes wait), assembling, in-use, detaching or failed." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="Message" type="s" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="A human-readable note on missing legs, or on what the volume is waiting for." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="RebuiltBytes" type="t" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The resynced part of the legs that are being rebuilt, else 0." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="RebuildBytes" type="t" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The total size of the legs that are being rebuilt, else 0." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
  </interface>
  <interface name="org.vastsky.Vastsky1.Job">
    <annotation name="org.gtk.GDBus.DocString" value="A long-running operation." />
    <method name="Wait">
      <annotation name="org.gtk.GDBus.DocString" value="Returns a job's record when the job has ended, when it differs from seen, or after wait_s seconds. Errors: NotFound." />
      <arg name="wait_s" type="d" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="The maximum wait in seconds, up to 30. Most clients time out after 25 seconds by default; use busctl --timeout=40 or gdbus call --timeout 40." />
      </arg>
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="seen (a{sv}): The job record last seen by the caller. The call returns when the job differs from it.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
      <arg name="job" type="a{sv}" direction="out">
        <annotation name="org.gtk.GDBus.DocString" value="Job: A long-running operation.&#10;id (s): The job's id, 16 hexadecimal digits.&#10;kind (s, one of enrol, retire, create, delete, attach, detach, rebuild, scrub, salvage, change, rebalance, relocate, grow, snapshot, clone, compact, maintain, share, store, revoke, drain, manage, node, target, backup, restore, promote, verify, prune): The operation; a failover is an attach.&#10;subject (s): The id of the volume, disk or node that the job works on.&#10;about (s): The name of the volume, snapshot, disk or node that the job works on.&#10;state (s, one of running, done, failed): Whether the job is running, has succeeded or has failed.&#10;started (t, microseconds since 1970): When the job started.&#10;ended (t, microseconds since 1970): When the job ended; 0 while it is running.&#10;done_bytes (t): How much of total_bytes is done.&#10;total_bytes (t): The size of the work; 0 if unknown.&#10;message (s): What a running job is doing or waiting for; the result or the error of an ended job.&#10;error_code (s): The name of the error with which the job failed, as in org.vastsky.Vastsky1(5), ERRORS; empty if it did not fail.&#10;hint (s): Advice on how to resolve the error, or how to avoid a long wait; may be empty.&#10;segment (x): The number of the segment that a rebuild restores, else -1.&#10;extent (s): The id of the extent that a rebuild writes, else empty.&#10;started_by (s): The user who started the job, such as root on head1 or uid 1000 on head2; empty if the cluster started it.&#10;rate_bytes (t): The average number of bytes per second, or the recent one while space is zeroed; 0 if unknown.&#10;expected_end (t, microseconds since 1970): When the job will end at that rate; 0 if unknown.&#10;node (s): The node that is added to or removed from the users of a shared volume, else empty.&#10;waiting (b): Whether the message of a running job says what it waits for.&#10;commands (as): After a restore: the lines of a shell script that gives the new volumes the services, schedules and other settings of their originals. Empty if the backup does not record any." />
      </arg>
    </method>
    <method name="Cancel">
      <annotation name="org.gtk.GDBus.DocString" value="Cancels a job, if its operation allows that. Errors: Conflict, NotFound. polkit: org.vastsky.vastsky1.cancel-job." />
      <arg name="options" type="a{sv}" direction="in">
        <annotation name="org.gtk.GDBus.DocString" value="dry_run (b): Validate the request without changing anything. Returns / instead of a job, and an empty string instead of a token. Problems that only the affected host can detect are not reported.&#10;idempotency_key (s): Make retries safe: requests with the same key are executed only once. 1 to 128 characters. The manager remembers the last 1000 keys for a day, and returns the same job for a retry. Reusing a key for a different request is a Conflict.&#10;auth.no_user_interaction (b): Never prompt for a password.&#10;tag (s): A text that the signal Tagged repeats, for clients that cannot see serial numbers." />
      </arg>
    </method>
    <signal name="Completed">
      <annotation name="org.gtk.GDBus.DocString" value="Reports that the job has ended." />
      <arg name="success" type="b">
        <annotation name="org.gtk.GDBus.DocString" value="Whether the job succeeded." />
      </arg>
      <arg name="error" type="s">
        <annotation name="org.gtk.GDBus.DocString" value="The name of the error, as in the property Error; empty if the job succeeded." />
      </arg>
      <arg name="message" type="s">
        <annotation name="org.gtk.GDBus.DocString" value="A human-readable message, as in the property Message." />
      </arg>
      <arg name="hint" type="s">
        <annotation name="org.gtk.GDBus.DocString" value="What to do about the error, as in the property Hint." />
      </arg>
    </signal>
    <property name="Id" type="s" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The job's id, 16 hexadecimal digits." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="const" />
    </property>
    <property name="Operation" type="s" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The operation; a failover is an attach." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="const" />
    </property>
    <property name="About" type="s" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The name of the volume, snapshot, disk or node that the job works on." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="const" />
    </property>
    <property name="Objects" type="ao" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The paths of the objects that the job works on." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="const" />
    </property>
    <property name="StartedBy" type="s" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The user who started the job, such as root on head1 or uid 1000 on head2; empty if the cluster started it." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="const" />
    </property>
    <property name="State" type="s" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="Whether the job is running, has succeeded or has failed." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="Progress" type="d" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The completed fraction of the work, from 0 to 1." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="DoneBytes" type="t" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="How much of total_bytes is done." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="TotalBytes" type="t" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The size of the work; 0 if unknown." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="Rate" type="t" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The average number of bytes per second, or the recent one while space is zeroed; 0 if unknown." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="Started" type="t" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="When the job started." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="const" />
    </property>
    <property name="Ended" type="t" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="When the job ended; 0 while it is running." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="ExpectedEnd" type="t" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="When the job will end at that rate; 0 if unknown." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="Message" type="s" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="What a running job is doing or waiting for; the result or the error of an ended job." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="Error" type="s" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="The name of the error with which the job failed, as in org.vastsky.Vastsky1(5), ERRORS; empty if it did not fail." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="Hint" type="s" access="read">
      <annotation name="org.gtk.GDBus.DocString" value="Advice on how to resolve the error, or how to avoid a long wait; may be empty." />
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
  </interface>
</node>
