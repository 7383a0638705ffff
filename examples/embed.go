// Package examples holds the examples that are part of the manual.
package examples

import "embed"

// Files are the examples' pages, and the files that are of use without a checkout.
//
//go:embed bucket kubeadm proxy lab/README.md lab/lab.py lab/users.txt
var Files embed.FS
