apiVersion: v2
name: holdfast
description: A cluster of Holdfast, a distributed key-value store with the etcd v3 API
type: application
version: 0.10.0
appVersion: 0.10.0
