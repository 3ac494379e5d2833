apiVersion: v2
name: segue
description: A durable, sharded message broker
type: application
version: 0.1.0
appVersion: 0.1.0
kubeVersion: ">=1.27.0-0"
