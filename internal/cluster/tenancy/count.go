package tenancy

import (
	"context"
	"errors"
	"runtime"

	"holdfast/internal/state/command"
	"holdfast/internal/state/mvcc"
)

// Uncounted receives a value when Count may have work.
func (l *Ledger) Uncounted() <-chan struct{} { return l.uncounted }

// Count scans the prefix of each tenant whose size is not known. It runs beside the applier. The caller must keep the
// store open. rest is called regularly and may block. The errors are those of ctx and failures of the store.
func (l *Ledger) Count(ctx context.Context, rest func()) error {
	for _, a := range l.uncountedAccounts() {
		err := l.count(ctx, a, rest)
		for errors.Is(err, mvcc.ErrCompacted) && ctx.Err() == nil {
			runtime.Gosched() // the applier is about to call Applied
			err = l.count(ctx, a, rest)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (l *Ledger) uncountedAccounts() (list []*account) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if all := l.accounts.Load(); all != nil {
		for _, a := range all.byPrefix {
			if !a.counted {
				list = append(list, a)
			}
		}
	}
	return list
}

// count finds the size that a prefix had when its account was opened. It reads the keys as of the last batch that the
// ledger knows, and subtracts the changes up to that batch. So later writes do not disturb it (T2). The error is
// mvcc.ErrCompacted if a compaction has passed that batch just now.
func (l *Ledger) count(ctx context.Context, a *account, rest func()) error {
	l.mu.Lock()
	revision, grown := l.mu.revision, a.grown
	l.mu.Unlock()
	view, err := l.machine.KV().View() // a batch is published before Applied, so the view has the revision
	if err != nil {
		return err
	}
	size, err := view.LiveBytes(ctx, command.PrefixInterval(a.prefix), revision, rest)
	if err := errors.Join(err, view.Close()); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	a.atOpening, a.counted = size-grown, true
	return nil
}
