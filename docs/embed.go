// Package docs holds the manual's Markdown and pictures, which internal/api/manual renders.
package docs

import "embed"

// Files are the pages and their pictures.
//
//go:embed *.md *.png *.svg dev operations reference
var Files embed.FS
