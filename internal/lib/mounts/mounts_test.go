package mounts

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestMissingMount(t *testing.T) {
	top, err := filepath.EvalSymlinks(t.TempDir())
	path := filepath.Join(top, "the share", "hourly")
	if err := errors.Join(err, os.MkdirAll(path, 0o700), os.Symlink("the share", filepath.Join(top, "link"))); err != nil {
		t.Fatal(err)
	}
	// Links to what exists only while the share is mounted.
	for link, target := range map[string]string{
		"dangling": filepath.Join(top, "the share", "archive"), "chain": "dangling", "loop": "loop", "growing": "growing/x",
	} {
		if err := os.Symlink(target, filepath.Join(top, link)); err != nil {
			t.Fatal(err)
		}
	}
	table := func(text string) string {
		file := filepath.Join(t.TempDir(), "table")
		if err := os.WriteFile(file, []byte(strings.ReplaceAll(text, "TOP", top)), 0o600); err != nil {
			t.Fatal(err)
		}
		return file
	}
	const root, share = "/dev/sda1 / ext4 rw 0 0\n", "nas:/x\tTOP/the\\040share nfs defaults,nofail 0 0\n"
	const (
		rootInfo  = "1 1 8:1 / / rw - ext4 /dev/sda1 rw\n"
		shareInfo = "2 1 0:50 / TOP/the\\040share rw - nfs nas:/x rw\n"
		// A sandbox binds folders onto themselves. A bind of another folder is a mount like any other.
		bareBound  = "3 1 8:1 TOP/the\\040share TOP/the\\040share rw - ext4 /dev/sda1 rw\n"
		boundTwice = "4 3 8:1 TOP/the\\040share/hourly TOP/the\\040share/hourly rw - ext4 /dev/sda1 rw\n"
		shareBound = "3 2 0:50 / TOP/the\\040share rw - nfs nas:/x rw\n"
		otherBound = "3 1 8:1 /srv/backups TOP/the\\040share rw - ext4 /dev/sda1 rw\n"
		// A folder of the share is also bound to another path.
		bareAtView  = "3 1 8:1 TOP/the\\040share/hourly TOP/view rw - ext4 /dev/sda1 rw\n"
		shareAtView = "3 1 0:50 /hourly TOP/view rw - nfs nas:/x rw\n"
	)
	for name, c := range map[string]struct {
		path, wanted, present string
		missing               bool
	}{
		"not mounted":         {path, root + share, rootInfo, true},
		"mounted":             {path, root + share, rootInfo + shareInfo, false},
		"a comment":           {path, "#" + share, rootInfo, false},
		"a final slash":       {path, "nas:/x TOP/ nfs\n", rootInfo, true},
		"beside the path":     {path, "nas:/x TOP/the nfs\nswap none swap\n", rootInfo, false},
		"a disk further down": {path, "nas:/x TOP nfs\n", rootInfo + shareInfo, false},
		"a link in the path":  {filepath.Join(top, "link", "hourly"), share, rootInfo, true},
		"a link in both":      {filepath.Join(top, "link", "hourly"), "nas:/x TOP/link nfs\n", rootInfo, true},
		"a link that is filled": {filepath.Join(top, "link", "hourly"), "nas:/x TOP/link nfs\n",
			rootInfo + shareInfo, false},
		"a link in the table":   {path, "nas:/x TOP/link nfs\n", rootInfo, true},
		"bound onto itself":     {path, "TOP/the\\040share TOP/the\\040share none bind\n", rootInfo + bareBound, false},
		"a new folder":          {filepath.Join(top, "link", "new", "data"), share, rootInfo, true},
		"no mount point yet":    {filepath.Join(top, "disk", "data"), "nas:/x TOP/disk nfs\n", rootInfo, true},
		"a sandbox":             {path, share, rootInfo + bareBound + boundTwice, true},
		"a sandbox on the disk": {path, share, rootInfo + shareInfo + shareBound, false},
		"another folder":        {path, share, rootInfo + otherBound, false},
		"bound elsewhere":       {filepath.Join(top, "view", "new"), share, rootInfo + bareAtView, true},
		"bound from the disk":   {filepath.Join(top, "view", "new"), share, rootInfo + shareInfo + shareAtView, false},
		"a dangling link":       {filepath.Join(top, "dangling"), share, rootInfo, true},
		"below two such links":  {filepath.Join(top, "chain", "new"), share, rootInfo, true},
		"a link to a new place": {filepath.Join(top, "dangling"), share, rootInfo + shareInfo, false},
		"a loop":                {filepath.Join(top, "loop", "new"), share, rootInfo, false},
		"a loop that grows":     {filepath.Join(top, "growing"), share, rootInfo, false},
		"no table of mounts":    {path, share, "", false},
	} {
		if got := missingMount(c.path, listedPoints(table(c.wanted)), table(c.present)); (got != "") != c.missing {
			t.Errorf("%s: got %q", name, got)
		}
	}
}
