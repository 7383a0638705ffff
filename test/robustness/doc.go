// Package robustness runs etcd's robustness checker against three real members. The traffic, the
// model and the validation come from go.etcd.io/etcd/tests/v3/robustness, unchanged. This package
// starts the members, makes the faults, and gives the checker the requests in the members' logs.
//
// The tests need root, nftables and strace, and a network namespace of their own, in which they
// drop packets. Run them with "make etcd-robustness".
package robustness
