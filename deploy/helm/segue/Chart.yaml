apiVersion: v2
name: segue
description: A durable, sharded message broker
type: application
# `./dev release` sets both of these to the version in CMakeLists.txt.
version: 0.0.0
appVersion: latest
kubeVersion: ">=1.27.0-0"
