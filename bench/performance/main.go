// Command performance publishes the newest records, and writes the tables of docs/performance.md from them.
// "make performance" runs it in the folder bench.
package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"holdfast/bench/record"
)

const pagePath = "docs/performance.md"

func main() {
	if err := update("..", tables); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// update publishes the fresh records that the tables use, and writes the page of the repository at root.
func update(root string, tables map[string]table) error {
	for _, t := range tables {
		for _, l := range t.lines {
			if err := publish(root, l.record); err != nil {
				return err
			}
		}
	}
	_, page, err := generate(root, tables)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(root, pagePath), []byte(page), 0o644)
}

// publish copies a fresh record into the repository, unless the published one is newer.
func publish(root, name string) error {
	fresh, err := record.Read(filepath.Join(root, record.Fresh), name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	dir := filepath.Join(root, record.Published)
	published, err := record.Read(dir, name)
	switch {
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return err
	case published.Time.After(fresh.Time):
		return nil
	case fresh.Commit == "":
		return fmt.Errorf("%s/%s.json is of a binary whose commit is unknown: delete it, or measure this checkout",
			record.Fresh, name)
	}
	return fresh.Write(dir, name)
}
