// Package shovel runs RabbitMQ's dynamic shovels. A shovel is a runtime parameter that says: move
// the messages of this queue or exchange to that one, where either may be at another broker.
//
// Package node calls [Register]. From then on the broker refuses invalid definitions, and package
// link runs each enabled one on one node and reports its status.
//
// The keys are RabbitMQ's, and two more:
//
//	src-exchange-queue  a durable queue that collects the messages of src-exchange in place of the
//	                    shovel's own; it stays when the shovel is deleted
//	dest-unroutable     "keep" or "drop" a message that reaches no queue; the default is "drop"
//	                    with src-exchange
//
// A message that the destination may have got before, or that later ones may have overtaken after a
// failure, gets the header x-shovel-redelivered.
package shovel
