//go:build e2e

// Package etcd names etcd's own end-to-end tests, and the tools that they run, as dependencies.
// scripts/etcd-e2e.sh builds them from here as they are: nothing of them is copied or changed.
//
// The folder cache stands in for a module that etcd's test module requires, and that only its integration tests import.
package etcd

import (
	_ "go.etcd.io/etcd/etcdctl/v3/ctlv3"
	_ "go.etcd.io/etcd/etcdutl/v3/etcdutl"
	_ "go.etcd.io/etcd/tests/v3/framework/e2e"
	_ "go.etcd.io/etcd/tests/v3/framework/integration"
	_ "go.etcd.io/etcd/tests/v3/robustness/report"
)
