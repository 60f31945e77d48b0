apiVersion: v2
name: brokerd
description: A clustered message broker for AMQP, MQTT and STOMP, compatible with RabbitMQ
type: application
version: 0.4.0
appVersion: "0.8.0-dev"
kubeVersion: ">=1.25.0-0"
