# The resource types of Puppet's module for RabbitMQ. TestPuppet applies this to a node in RabbitMQ mode.
rabbitmq_plugin { 'rabbitmq_stomp': ensure => present }
rabbitmq_plugin { 'rabbitmq_mqtt': ensure => absent }
rabbitmq_vhost { 'shop': ensure => present }
rabbitmq_user { 'app': password => 'secret', admin => true, tags => ['monitoring'] }
rabbitmq_user { 'guest': ensure => absent }
rabbitmq_user_permissions { 'app@shop':
  configure_permission => '^(events|orders|app\..*)$',
  read_permission      => '.*',
  write_permission     => '.*',
}
rabbitmq_policy { 'short@shop':
  pattern    => '^orders(\.|$)',
  applyto    => 'queues',
  priority   => 5,
  definition => { 'max-length' => '1000', 'dead-letter-exchange' => 'amq.fanout' },
}
rabbitmq_parameter { 'origin@shop':
  component_name => 'federation-upstream',
  value          => { 'uri' => 'amqp://app:secret@127.0.0.1', 'expires' => '360000' },
}

$login = { user => 'app', password => 'secret' }
rabbitmq_exchange { 'events@shop': type => 'topic', durable => true, arguments => { 'alternate-exchange' => 'amq.fanout' }, * => $login }
rabbitmq_queue { 'orders@shop': durable => true, arguments => { 'x-queue-type' => 'quorum', 'x-message-ttl' => 60000 }, * => $login }
rabbitmq_binding { 'events@orders@shop': destination_type => 'queue', routing_key => 'placed', * => $login }
