package launch

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"syscall"
	"time"
)

const forever time.Duration = math.MaxInt64

// The beginnings of paths in a data directory, for Holdfast and for etcd.
var (
	logFiles   = []string{"log/", "member/wal/"}
	storeFiles = []string{"store-", "member/snap/"}
	allFiles   = []string{""}
)

// holdSyncs holds each sync of some files for a time.
func holdSyncs(files []string, each time.Duration, positions ...int) Fault {
	return Fault{Hits: positions[0], needs: needsSyncs, begin: func(_ context.Context, c *Cluster) (*Outage, error) {
		return applyRule(&callRule{hold: each}, files, c.at(positions)...)
	}}
}

// stallStore holds the syncs and reads of a store. etcd maps its store into memory, so only its syncs can be held.
func stallStore(position int) Fault {
	begin := func(_ context.Context, c *Cluster) (*Outage, error) {
		return applyRule(&callRule{hold: forever, reads: true}, storeFiles, c.Members[position])
	}
	return Fault{Hits: position, ColdStore: true, needs: needsSyncs | needsReads, begin: begin}
}

// failSyncs lets all syncs fail. A member that has met one must end by itself, or the healing fails.
func failSyncs(position int) Fault {
	return Fault{Hits: position, needs: needsSyncs, begin: func(ctx context.Context, c *Cluster) (*Outage, error) {
		m, rule := c.Members[position], &callRule{failure: syscall.EIO}
		failing, err := applyRule(rule, allFiles, m)
		if err != nil {
			return nil, err
		}
		return &Outage{felt: failing.felt, heal: func() error {
			if !rule.felt.Load() {
				return failing.Heal()
			}
			ctx, cancel := context.WithTimeout(ctx, patience)
			defer cancel()
			select {
			case <-m.Done():
				return errors.Join(failing.Heal(), m.Start())
			case <-ctx.Done():
				return errors.Join(failing.Heal(), fmt.Errorf("%s runs after a failed sync: %w", m, ctx.Err()))
			}
		}}, nil
	}}
}

// applyRule applies a rule to some files of the members.
func applyRule(rule *callRule, files []string, members ...*Member) (*Outage, error) {
	for _, m := range members {
		dir, err := filepath.Abs(m.Dir)
		if err != nil {
			return nil, err
		}
		if dir, err = filepath.EvalSymlinks(dir); err != nil { // as the kernel names it
			return nil, err
		}
		for _, file := range files {
			rule.prefixes = append(rule.prefixes, dir+"/"+file)
		}
	}
	rule.healed = make(chan struct{})
	for _, m := range members {
		m.filter.rules.Store(rule, nil)
	}
	return &Outage{
		felt: func() (bool, error) { return rule.felt.Load(), nil },
		heal: func() error {
			for _, m := range members {
				m.filter.rules.Delete(rule)
			}
			close(rule.healed)
			return nil
		},
	}, nil
}

// fillDisk leaves 10 MB on a member's file system, or nothing. Begin has checked that the member has its own.
func fillDisk(position int, entirely bool) Fault {
	return Fault{Hits: position, needs: needsOwnDisk, begin: func(_ context.Context, c *Cluster) (*Outage, error) {
		ballast, err := os.Create(filepath.Join(c.Members[position].Dir, "ballast"))
		if err != nil {
			return nil, err
		}
		defer ballast.Close()
		if err := allocateAllBut(ballast, 10e6); err != nil {
			return nil, err
		}
		if entirely {
			_, err = ballast.Seek(0, io.SeekEnd)
			for block := make([]byte, 1<<20); err == nil; {
				_, err = ballast.Write(block)
			}
			if !errors.Is(err, syscall.ENOSPC) {
				return nil, err
			}
		}
		return &Outage{heal: func() error { return os.Remove(ballast.Name()) }}, nil
	}}
}
