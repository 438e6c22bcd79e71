<?xml version="1.0" encoding="utf-8"?>
<service>
  <short>Vastsky cluster</short>
  <description>Control and volume traffic between the hosts of a Vastsky cluster</description>
  <port protocol="tcp" port="8884-8887"/>
  <port protocol="tcp" port="10810-11809"/>
  <port protocol="tcp" port="18200-23199"/>
</service>
