// Package robustness runs etcd's robustness checker against three real members. The traffic, the
// model and the validation come from go.etcd.io/etcd/tests/v3/robustness, unchanged. This package
// chooses faults of package launch, and gives the checker the requests in the members' logs.
//
// The scenarios that drop packets need root and nftables. Run them all with "make etcd-robustness-all".
package robustness
