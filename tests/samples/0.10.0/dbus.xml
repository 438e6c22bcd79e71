<node name="/org/vastsky/Vastsky1">
  <interface name="org.vastsky.Vastsky1.Manager">
    <method name="Status">
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="answer" type="a{sv}" direction="out" />
    </method>
    <method name="Local">
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="answer" type="a{sv}" direction="out" />
    </method>
    <method name="ListNodes">
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="nodes" type="aa{sv}" direction="out" />
      <arg name="next" type="s" direction="out" />
    </method>
    <method name="ListDisks">
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="disks" type="aa{sv}" direction="out" />
      <arg name="next" type="s" direction="out" />
    </method>
    <method name="ListVolumes">
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="volumes" type="aa{sv}" direction="out" />
      <arg name="next" type="s" direction="out" />
    </method>
    <method name="ListVolumeNames">
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="volumes" type="aa{sv}" direction="out" />
      <arg name="next" type="s" direction="out" />
    </method>
    <method name="CountVolumes">
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="answer" type="a{sv}" direction="out" />
    </method>
    <method name="GetLoad">
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="answer" type="a{sv}" direction="out" />
    </method>
    <method name="ListJobs">
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="jobs" type="aa{sv}" direction="out" />
      <arg name="next" type="s" direction="out" />
    </method>
    <method name="ListEvents">
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="events" type="aa{sv}" direction="out" />
    </method>
    <method name="GetRevision">
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="revision" type="x" direction="out" />
    </method>
    <method name="Subscribe">
      <arg name="options" type="a{sv}" direction="in" />
    </method>
    <method name="Unsubscribe">
      <arg name="options" type="a{sv}" direction="in" />
    </method>
    <method name="GetNode">
      <arg name="node" type="s" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="object" type="o" direction="out" />
    </method>
    <method name="GetDisk">
      <arg name="disk" type="s" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="object" type="o" direction="out" />
    </method>
    <method name="GetVolume">
      <arg name="volume" type="s" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="object" type="o" direction="out" />
    </method>
    <method name="GetJob">
      <arg name="job" type="s" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="object" type="o" direction="out" />
    </method>
    <method name="ExplainPlacement">
      <arg name="size_bytes" type="t" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="answer" type="a{sv}" direction="out" />
    </method>
    <method name="PlanRebalance">
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="answer" type="a{sv}" direction="out" />
    </method>
    <method name="Rebalance">
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="o" direction="out" />
    </method>
    <method name="CreateVolume">
      <arg name="name" type="s" direction="in" />
      <arg name="size_bytes" type="t" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="o" direction="out" />
    </method>
    <method name="CreateSnapshotGroup">
      <arg name="volumes" type="as" direction="in" />
      <arg name="snapshot" type="s" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="o" direction="out" />
    </method>
    <method name="CreatePolicy">
      <arg name="policy" type="a{sv}" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
    </method>
    <method name="DeletePolicy">
      <arg name="name" type="s" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
    </method>
    <method name="ListPolicies">
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="policies" type="aa{sv}" direction="out" />
    </method>
    <method name="ListShares">
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="shares" type="aa{sv}" direction="out" />
      <arg name="next" type="s" direction="out" />
    </method>
    <method name="CreateShare">
      <arg name="name" type="s" direction="in" />
      <arg name="size_bytes" type="t" direction="in" />
      <arg name="address" type="s" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="o" direction="out" />
    </method>
    <method name="AddBackupTarget">
      <arg name="name" type="s" direction="in" />
      <arg name="url" type="s" direction="in" />
      <arg name="password" type="s" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="o" direction="out" />
    </method>
    <method name="RemoveBackupTarget">
      <arg name="name" type="s" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
    </method>
    <method name="ListBackupTargets">
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="targets" type="aa{sv}" direction="out" />
      <arg name="next" type="s" direction="out" />
    </method>
    <method name="ListBackups">
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="answer" type="a{sv}" direction="out" />
    </method>
    <method name="VerifyBackups">
      <arg name="volume" type="s" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="o" direction="out" />
    </method>
    <method name="RestoreBackup">
      <arg name="backup" type="s" direction="in" />
      <arg name="name" type="s" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="o" direction="out" />
    </method>
    <method name="DeleteBackup">
      <arg name="backup" type="s" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="o" direction="out" />
    </method>
    <method name="ListStores">
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="stores" type="aa{sv}" direction="out" />
      <arg name="next" type="s" direction="out" />
    </method>
    <method name="CreateStore">
      <arg name="name" type="s" direction="in" />
      <arg name="size_bytes" type="t" direction="in" />
      <arg name="address" type="s" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="o" direction="out" />
    </method>
    <method name="AdoptStore">
      <arg name="name" type="s" direction="in" />
      <arg name="sets" type="as" direction="in" />
      <arg name="address" type="s" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="o" direction="out" />
    </method>
    <method name="SetStore">
      <arg name="store" type="s" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="o" direction="out" />
    </method>
    <method name="DeleteStore">
      <arg name="store" type="s" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="o" direction="out" />
    </method>
    <method name="AddStoreKey">
      <arg name="store" type="s" direction="in" />
      <arg name="name" type="s" direction="in" />
      <arg name="key_id" type="s" direction="in" />
      <arg name="secret" type="s" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="o" direction="out" />
    </method>
    <method name="RemoveStoreKey">
      <arg name="store" type="s" direction="in" />
      <arg name="name" type="s" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="o" direction="out" />
    </method>
    <method name="AddStoreSet">
      <arg name="store" type="s" direction="in" />
      <arg name="size_bytes" type="t" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="o" direction="out" />
    </method>
    <method name="SetStoreWeight">
      <arg name="store" type="s" direction="in" />
      <arg name="set_id" type="x" direction="in" />
      <arg name="weight" type="x" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="o" direction="out" />
    </method>
    <method name="RemoveStoreSet">
      <arg name="store" type="s" direction="in" />
      <arg name="set_id" type="x" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="o" direction="out" />
    </method>
    <method name="SetStoreSpread">
      <arg name="store" type="s" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="o" direction="out" />
    </method>
    <method name="LocateObject">
      <arg name="store" type="s" direction="in" />
      <arg name="bucket" type="s" direction="in" />
      <arg name="key" type="s" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="versions" type="aa{sv}" direction="out" />
    </method>
    <method name="GetStoreStatistics">
      <arg name="store" type="s" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="parts" type="aa{sv}" direction="out" />
    </method>
    <method name="SetStorageTrust">
      <arg name="trusted" type="b" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
    </method>
    <method name="SetKey">
      <arg name="key_id" type="s" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
    </method>
    <method name="LoadKey">
      <arg name="key" type="s" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="answer" type="a{sv}" direction="out" />
    </method>
    <method name="CreateToken">
      <arg name="roles" type="as" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="token" type="s" direction="out" />
    </method>
    <method name="RevokeTokens">
      <arg name="options" type="a{sv}" direction="in" />
    </method>
    <method name="Configure">
      <arg name="options" type="a{sv}" direction="in" />
    </method>
    <method name="SetCopiesApart">
      <arg name="copies_apart" type="s" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
    </method>
    <method name="SetTransport">
      <arg name="transport" type="s" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
    </method>
    <method name="SetUnencryptedTransports">
      <arg name="allowed" type="b" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
    </method>
    <method name="SetDefaultCache">
      <arg name="cache" type="s" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
    </method>
    <method name="SetDefaultCopies">
      <arg name="copies" type="x" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
    </method>
    <method name="SetManagers">
      <arg name="managers" type="as" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="o" direction="out" />
    </method>
    <method name="SetStandbyManager">
      <arg name="node" type="s" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
    </method>
    <method name="TakeOver">
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="answer" type="a{sv}" direction="out" />
    </method>
    <method name="StopCluster">
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="o" direction="out" />
    </method>
    <method name="RenewCa">
      <arg name="options" type="a{sv}" direction="in" />
    </method>
    <method name="InitCluster">
      <arg name="name" type="s" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="answer" type="a{sv}" direction="out" />
    </method>
    <method name="JoinCluster">
      <arg name="token" type="s" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="answer" type="a{sv}" direction="out" />
    </method>
    <method name="ShowRecovery">
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="answer" type="a{sv}" direction="out" />
    </method>
    <method name="BeginRecovery">
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="answer" type="a{sv}" direction="out" />
    </method>
    <method name="FinishRecovery">
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="answer" type="a{sv}" direction="out" />
    </method>
    <signal name="Changed">
      <arg name="revision" type="x" />
    </signal>
    <signal name="Unchanged">
      <arg name="serial" type="u" />
    </signal>
    <signal name="SettingChanged">
      <arg name="serial" type="u" />
      <arg name="message" type="s" />
    </signal>
    <signal name="Warning">
      <arg name="serial" type="u" />
      <arg name="message" type="s" />
    </signal>
    <signal name="ImportantWarning">
      <arg name="serial" type="u" />
      <arg name="message" type="s" />
    </signal>
    <property name="Version" type="s" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="const" />
    </property>
    <property name="Node" type="s" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="ClusterName" type="s" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="Roles" type="as" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="Connected" type="b" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="StandbyManager" type="s" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
  </interface>
  <interface name="org.vastsky.Vastsky1.Node">
    <method name="Remove">
      <arg name="options" type="a{sv}" direction="in" />
    </method>
    <method name="Maintain">
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="o" direction="out" />
    </method>
    <method name="Replace">
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="o" direction="out" />
    </method>
    <method name="Configure">
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="o" direction="out" />
    </method>
    <method name="Resume">
      <arg name="options" type="a{sv}" direction="in" />
    </method>
    <method name="Fail">
      <arg name="options" type="a{sv}" direction="in" />
    </method>
    <method name="SetFenceDevices">
      <arg name="devices" type="aa{sv}" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
    </method>
    <method name="Fence">
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="answer" type="a{sv}" direction="out" />
    </method>
    <property name="Id" type="s" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="const" />
    </property>
    <property name="Roles" type="as" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Addresses" type="as" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Rack" type="s" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Version" type="s" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="State" type="s" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Unreachable" type="d" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Unreached" type="as" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Disks" type="x" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Attached" type="x" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="StandbyFor" type="x" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Maintenance" type="s" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Lost" type="b" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="RebuildStart" type="t" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Capacity" type="t" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Used" type="t" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Free" type="t" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="StandbyCopy" type="s" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="FenceDevices" type="aa{sv}" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
  </interface>
  <interface name="org.vastsky.Vastsky1.Disk">
    <method name="Enrol">
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="o" direction="out" />
    </method>
    <method name="Retire">
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="o" direction="out" />
    </method>
    <method name="Fail">
      <arg name="options" type="a{sv}" direction="in" />
    </method>
    <method name="SetClass">
      <arg name="disk_class" type="s" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
    </method>
    <method name="SetSmartIgnored">
      <arg name="ignored" type="b" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
    </method>
    <property name="Id" type="s" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="Node" type="s" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="Path" type="s" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="Serial" type="s" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="Size" type="t" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="Free" type="t" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="State" type="s" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="Message" type="s" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="Volumes" type="as" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="Smart" type="a{sv}" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="Device" type="s" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="SectorBytes" type="t" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="Zeroed" type="t" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="Zeroing" type="s" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="FlushLatency" type="x" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="SlowFlush" type="b" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="Class" type="s" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
  </interface>
  <interface name="org.vastsky.Vastsky1.Volume">
    <method name="Attach">
      <arg name="head" type="s" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="o" direction="out" />
    </method>
    <method name="Detach">
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="o" direction="out" />
    </method>
    <method name="Failover">
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="o" direction="out" />
    </method>
    <method name="Move">
      <arg name="head" type="s" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="o" direction="out" />
    </method>
    <method name="Configure">
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="o" direction="out" />
    </method>
    <method name="SetShared">
      <arg name="shared" type="b" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
    </method>
    <method name="SetProtected">
      <arg name="protected" type="b" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
    </method>
    <method name="SetFollow">
      <arg name="main" type="s" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
    </method>
    <method name="SetStandby">
      <arg name="heads" type="as" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
    </method>
    <method name="Rename">
      <arg name="name" type="s" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
    </method>
    <method name="Grow">
      <arg name="size_bytes" type="t" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="o" direction="out" />
    </method>
    <method name="SetLabels">
      <arg name="add" type="as" direction="in" />
      <arg name="remove" type="as" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
    </method>
    <method name="SetForGuest">
      <arg name="for_guest" type="b" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
    </method>
    <method name="SetCopies">
      <arg name="copies" type="x" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="o" direction="out" />
    </method>
    <method name="SetLayout">
      <arg name="layout" type="s" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="o" direction="out" />
    </method>
    <method name="SetClass">
      <arg name="disk_class" type="s" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="o" direction="out" />
    </method>
    <method name="SetLocalCopy">
      <arg name="local_copy" type="b" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
    </method>
    <method name="SetTransport">
      <arg name="transport" type="s" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
    </method>
    <method name="SetCache">
      <arg name="cache" type="s" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
    </method>
    <method name="Serve">
      <arg name="initiators" type="as" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="answer" type="a{sv}" direction="out" />
    </method>
    <method name="ServeMount">
      <arg name="options" type="a{sv}" direction="in" />
    </method>
    <method name="StopServing">
      <arg name="options" type="a{sv}" direction="in" />
    </method>
    <method name="Share">
      <arg name="address" type="s" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="o" direction="out" />
    </method>
    <method name="SetShare">
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="o" direction="out" />
    </method>
    <method name="Unshare">
      <arg name="options" type="a{sv}" direction="in" />
    </method>
    <method name="DeleteShare">
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="o" direction="out" />
    </method>
    <method name="AddShareUser">
      <arg name="user" type="s" direction="in" />
      <arg name="password" type="s" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="o" direction="out" />
    </method>
    <method name="SetSharePassword">
      <arg name="user" type="s" direction="in" />
      <arg name="password" type="s" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="o" direction="out" />
    </method>
    <method name="ListShareSessions">
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="answer" type="a{sv}" direction="out" />
    </method>
    <method name="EndShareSessions">
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="answer" type="a{sv}" direction="out" />
    </method>
    <method name="RemoveShareUser">
      <arg name="user" type="s" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="o" direction="out" />
    </method>
    <method name="UpdateStandby">
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="o" direction="out" />
    </method>
    <method name="Promote">
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="o" direction="out" />
    </method>
    <method name="Replace">
      <arg name="replacement" type="s" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
    </method>
    <method name="Backup">
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="o" direction="out" />
    </method>
    <method name="SetBackupSchedule">
      <arg name="every_s" type="d" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
    </method>
    <method name="Scrub">
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="o" direction="out" />
    </method>
    <method name="Snapshot">
      <arg name="name" type="s" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="o" direction="out" />
    </method>
    <method name="Compact">
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="o" direction="out" />
    </method>
    <method name="Clone">
      <arg name="name" type="s" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="o" direction="out" />
    </method>
    <method name="SetSnapshotSchedule">
      <arg name="every_s" type="d" direction="in" />
      <arg name="keep" type="x" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
    </method>
    <method name="AttachSnapshot">
      <arg name="snapshot" type="s" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="o" direction="out" />
    </method>
    <method name="DetachSnapshot">
      <arg name="snapshot" type="s" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="o" direction="out" />
    </method>
    <method name="ListChanges">
      <arg name="since" type="s" direction="in" />
      <arg name="snapshot" type="s" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="changes" type="aa{sv}" direction="out" />
      <arg name="next" type="s" direction="out" />
    </method>
    <method name="GetStatistics">
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="answer" type="a{sv}" direction="out" />
    </method>
    <method name="Rollback">
      <arg name="snapshot" type="s" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
    </method>
    <method name="DeleteSnapshot">
      <arg name="snapshot" type="s" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
    </method>
    <method name="Salvage">
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="o" direction="out" />
    </method>
    <method name="DiscardKeptLegs">
      <arg name="options" type="a{sv}" direction="in" />
    </method>
    <method name="Delete">
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="o" direction="out" />
    </method>
    <property name="Id" type="s" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="const" />
    </property>
    <property name="Name" type="s" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Size" type="t" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Copies" type="x" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Layout" type="s" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="State" type="s" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Health" type="s" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Head" type="s" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Standby" type="as" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Attachment" type="s" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Device" type="s" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Message" type="s" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Segments" type="aa{sv}" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Scrubbed" type="a{sv}" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="LostRanges" type="aa{sv}" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Errors" type="aa{sv}" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="SectorBytes" type="t" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Created" type="t" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Transport" type="s" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Cache" type="s" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Shared" type="b" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Users" type="aa{sv}" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Initiators" type="as" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Class" type="s" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="LocalCopy" type="b" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Thin" type="b" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Labels" type="as" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="ForGuest" type="b" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="KeyId" type="s" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Snapshots" type="aa{sv}" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="SpaceBytes" type="t" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="SpaceUsedBytes" type="t" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="SnapshotEvery" type="d" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="SnapshotKeep" type="x" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="ServedAddress" type="s" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Backups" type="aa{sv}" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Origin" type="a{sv}" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="DataLegs" type="x" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="ParityLegs" type="x" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="AutoLegs" type="b" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Journals" type="aa{sv}" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="RawBytes" type="t" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="ToleratedFailures" type="x" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="ClonePending" type="b" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="CloneObstacle" type="s" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="ReclaimableBytes" type="t" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Deleting" type="b" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Identity" type="s" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Protected" type="b" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Follows" type="s" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Followers" type="as" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
  </interface>
  <interface name="org.vastsky.Vastsky1.Attachment">
    <method name="Detach">
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="o" direction="out" />
    </method>
    <property name="Volume" type="o" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="const" />
    </property>
    <property name="Name" type="s" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="Device" type="s" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="State" type="s" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="Message" type="s" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="RebuiltBytes" type="t" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="RebuildBytes" type="t" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
  </interface>
  <interface name="org.vastsky.Vastsky1.Job">
    <method name="Wait">
      <arg name="wait_s" type="d" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="a{sv}" direction="out" />
    </method>
    <method name="Cancel">
      <arg name="options" type="a{sv}" direction="in" />
    </method>
    <signal name="Completed">
      <arg name="success" type="b" />
      <arg name="error" type="s" />
      <arg name="message" type="s" />
      <arg name="hint" type="s" />
    </signal>
    <property name="Id" type="s" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="const" />
    </property>
    <property name="Operation" type="s" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="const" />
    </property>
    <property name="About" type="s" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="const" />
    </property>
    <property name="Objects" type="ao" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="const" />
    </property>
    <property name="StartedBy" type="s" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="const" />
    </property>
    <property name="State" type="s" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="Progress" type="d" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="DoneBytes" type="t" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="TotalBytes" type="t" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="Rate" type="t" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="Started" type="t" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="const" />
    </property>
    <property name="Ended" type="t" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="ExpectedEnd" type="t" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="Message" type="s" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="Error" type="s" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
    <property name="Hint" type="s" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="true" />
    </property>
  </interface>
</node>
