package node

import (
	"bytes"
	"slices"
	"sync"

	"holdfast/internal/cluster/replica"
	"holdfast/internal/state/command"
)

const (
	// aheadReaders is how many goroutines read at a time. A disk answers that many reads almost as fast as one.
	aheadReaders = 16
	// aheadKeys is about how many keys are read ahead. The row cache has space for them and for the
	// versions that are then written.
	aheadKeys = 1 << 16
)

// readAhead loads the keys that work is about to write into the row cache. It does so only until
// the node is ready. After a crash, everything that the store had not flushed is applied again. In
// a large store most of that time would be spent on looking up one key after another.
func (a *applier) readAhead(work []replica.Work) {
	if closed(a.shared.ready) {
		return
	}
	keys := writtenKeys(work)
	var readers sync.WaitGroup
	for part := range slices.Chunk(keys, len(keys)/aheadReaders+1) {
		readers.Go(func() { _ = a.shared.KV().Prefetch(part) }) // the applier meets the same failure and reports it
	}
	readers.Wait()
}

// Warm reads the latest versions of keys into the row cache.
func (n *Node) Warm(keys [][]byte) {
	_ = n.KV().Prefetch(keys) // the applier meets the same failure and reports it
}

// writtenKeys returns the keys that the puts in work name, sorted and without duplicates. Entries
// that it cannot decode are left to the machine.
func writtenKeys(work []replica.Work) (keys [][]byte) {
	var entry command.Entry
	for _, w := range work {
		apply, ok := w.(*replica.Apply)
		if !ok {
			continue
		}
		for _, e := range apply.Entries {
			if len(keys) >= aheadKeys || entry.Decode(e.GetData()) != nil {
				continue
			}
			for i := range entry.Commands {
				keys = appendWritten(keys, &entry.Commands[i])
			}
		}
	}
	slices.SortFunc(keys, bytes.Compare)
	return slices.CompactFunc(keys, bytes.Equal)
}

// appendWritten appends the keys that c may put: that of a put, or those of both branches of a transaction.
func appendWritten(keys [][]byte, c *command.Command) [][]byte {
	switch c.Kind {
	case command.KindPut:
		if put, _, err := command.DecodePut(c.Payload); err == nil {
			keys = append(keys, put.Key)
		}
	case command.KindTxn:
		if txn, _, err := command.DecodeTxn(c.Payload); err == nil {
			for _, op := range slices.Concat(txn.Success, txn.Failure) {
				if op.Put != nil {
					keys = append(keys, op.Put.Key)
				}
			}
		}
	}
	return keys
}
