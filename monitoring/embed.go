// Package monitoring holds the alert rules and the dashboard, so that readers of the manual can download them.
package monitoring

import "embed"

// Files are the alert rules and the dashboard.
//
//go:embed alerts.yaml dashboard.json
var Files embed.FS
