apiVersion: v2
name: brokerd
description: A clustered message broker for AMQP 0-9-1 and 1.0, compatible with RabbitMQ
type: application
version: 0.2.0
appVersion: "0.0.0"
kubeVersion: ">=1.25.0-0"
