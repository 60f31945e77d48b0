// Package convert translates messages between AMQP 1.0, the form that the stream protocol carries,
// and the broker's records, whose properties are those of AMQP 0-9-1. A message is stored as its
// publisher sent it and converted only for a consumer of the other protocol.
//
// [FromAMQP10] and [AppendAMQP10] map fields as RabbitMQ does. What RabbitMQ drops travels in an
// additional header or annotation; docs/between-protocols.md has the table. Neither function fails, because
// the message has been confirmed and its consumer must get past it. [WalkSubBatch] unpacks the
// compressed batches of stream publishers in bounded memory.
//
// [FromMQTT] and [ToMQTT] do the same for MQTT, whose topic and properties travel in an envelope;
// docs/between-protocols.md has that table.
//
// Conversions append to the caller's buffer and do not allocate for usual messages. All functions
// may be called concurrently.
package convert
