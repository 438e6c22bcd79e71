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
    <method name="ListJobs">
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="jobs" type="aa{sv}" direction="out" />
      <arg name="next" type="s" direction="out" />
    </method>
    <method name="ListEvents">
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="events" type="aa{sv}" direction="out" />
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
    <method name="CreateVolume">
      <arg name="name" type="s" direction="in" />
      <arg name="size_bytes" type="t" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="o" direction="out" />
    </method>
    <method name="CreateToken">
      <arg name="roles" type="as" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="token" type="s" direction="out" />
    </method>
    <method name="SetCopiesApart">
      <arg name="copies_apart" type="s" direction="in" />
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
  </interface>
  <interface name="org.vastsky.Vastsky1.Node">
    <method name="Remove">
      <arg name="options" type="a{sv}" direction="in" />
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
    <property name="State" type="s" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="false" />
    </property>
    <property name="Unreachable" type="d" access="read">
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
    <property name="Id" type="s" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="const" />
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
    <method name="SetStandby">
      <arg name="heads" type="as" direction="in" />
      <arg name="options" type="a{sv}" direction="in" />
    </method>
    <method name="Scrub">
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="o" direction="out" />
    </method>
    <method name="Delete">
      <arg name="options" type="a{sv}" direction="in" />
      <arg name="job" type="o" direction="out" />
    </method>
    <property name="Id" type="s" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="const" />
    </property>
    <property name="Name" type="s" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="const" />
    </property>
    <property name="Size" type="t" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="const" />
    </property>
    <property name="Copies" type="x" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="const" />
    </property>
    <property name="Layout" type="s" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="const" />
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
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="const" />
    </property>
    <property name="Device" type="s" access="read">
      <annotation name="org.freedesktop.DBus.Property.EmitsChangedSignal" value="const" />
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
