<configuration xmlns="urn:activemq">
  <core xmlns="urn:activemq:core">
    <security-enabled>false</security-enabled>
    <max-disk-usage>100</max-disk-usage>

    <!-- The journal that "artemis create" would choose for a sync of a quarter of a millisecond. -->
    <journal-type>ASYNCIO</journal-type>
    <journal-pool-files>10</journal-pool-files>
    <journal-buffer-timeout>250000</journal-buffer-timeout>
    <page-sync-timeout>250000</page-sync-timeout>

    <acceptors>
      <acceptor name="amqp">tcp://127.0.0.1:5672?protocols=AMQP;amqpCredits=2000;amqpLowCredits=1000;amqpIdleTimeout=0;tcpSendBufferSize=1048576;tcpReceiveBufferSize=1048576</acceptor>
    </acceptors>
    <address-settings>
      <address-setting match="#">
        <default-address-routing-type>ANYCAST</default-address-routing-type>
        <default-queue-routing-type>ANYCAST</default-queue-routing-type>
        <auto-delete-queues>false</auto-delete-queues>
        <auto-delete-addresses>false</auto-delete-addresses>
      </address-setting>
    </address-settings>
  </core>
</configuration>
