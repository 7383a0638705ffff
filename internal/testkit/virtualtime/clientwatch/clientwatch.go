// Package clientwatch lets virtual time pass while a watch of clientv3 is open. Import it for that effect.
package clientwatch

import (
	_ "unsafe" // for go:linkname

	_ "go.etcd.io/etcd/client/v3" // so that it makes its channel before init replaces it
)

// neverDone is the channel that clientv3 gives the contexts of its watch streams, and never closes. It
// is made outside of any bubble, so virtual time would stand still while a watch is open. A nil
// channel means the same to a context.
//
//go:linkname neverDone go.etcd.io/etcd/client/v3.valCtxCh
var neverDone chan struct{}

func init() { neverDone = nil }
