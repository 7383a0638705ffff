package launch

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
)

// storeData has the patterns of the files with keys and values, for Holdfast and for etcd.
var storeData = []string{"store-*/*.sst", "member/snap/db"}

// damageRunning damages the store of a running member, which notices that when it reads what it has not cached.
func damageRunning(position int) Fault {
	return Fault{Hits: position, ColdStore: true, begin: func(ctx context.Context, c *Cluster) (*Outage, error) {
		m := c.Members[position]
		return c.healedByReplacing(ctx, m), damageStore(m.Dir)
	}}
}

// damageStopped stops a member, which writes its store. It then damages that, and starts the member.
func damageStopped(position int) Fault {
	return Fault{Hits: position, begin: func(ctx context.Context, c *Cluster) (*Outage, error) {
		m := c.Members[position]
		// A member that an earlier healing has just started has no store yet.
		if err := m.Ready(ctx); err != nil {
			return nil, err
		}
		if err := m.Stop(syscall.SIGTERM); err != nil {
			return nil, err
		}
		if err := damageStore(m.Dir); err != nil {
			return nil, err
		}
		return c.healedByReplacing(ctx, m), m.Start()
	}}
}

// healedByReplacing returns an outage that ends with the one repair that all servers have.
func (c *Cluster) healedByReplacing(ctx context.Context, m *Member) *Outage {
	return &Outage{heal: func() error {
		m.Kill() // a damaged member may be unable to stop gracefully
		if _, err := c.Replace(ctx, slices.Index(c.Members, m)); err != nil {
			return err
		}
		return m.Start()
	}}
}

// damageStore damages each file with keys and values in a data directory.
func damageStore(dir string) error {
	damaged := 0
	for _, pattern := range storeData {
		names, _ := fs.Glob(os.DirFS(dir), pattern) // the patterns are valid
		for _, name := range names {
			switch err := damageFile(filepath.Join(dir, name)); {
			case err == nil:
				damaged++
			case !errors.Is(err, fs.ErrNotExist): // a compaction may have removed it
				return err
			}
		}
	}
	if damaged == 0 {
		return fmt.Errorf("the store in %s has no file yet: write keys, and restart the member", dir)
	}
	return nil
}

// damageFile inverts one byte of each sector in the second quarter of a file's content. The headers and indexes at both
// ends of a large file stay whole, so that it can still be opened.
func damageFile(path string) error {
	file, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer file.Close()
	content, err := io.ReadAll(file)
	used := len(bytes.TrimRight(content, "\x00")) // etcd allocates ahead
	for at := used / 4; at < used/2 && err == nil; at += 512 {
		_, err = file.WriteAt([]byte{^content[at]}, int64(at))
	}
	return err
}
