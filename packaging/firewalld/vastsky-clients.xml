<?xml version="1.0" encoding="utf-8"?>
<service>
  <short>Vastsky clients</short>
  <description>iSCSI exports and S3 object stores of a Vastsky head</description>
  <port protocol="tcp" port="3260"/>
  <port protocol="tcp" port="9000"/>
</service>
