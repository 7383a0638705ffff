package client

import (
	"os"
	"path/filepath"

	"holdfast/internal/api/manual"
)

// writeSite writes the manual into a directory as a static site. It creates the directory if necessary.
func writeSite(dir, version string) error {
	site, err := manual.Render(manual.Options{Version: version})
	if err != nil {
		return err
	}
	for name, content := range site {
		file := filepath.Join(dir, filepath.FromSlash(name))
		if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
			return err
		}
		if err := os.WriteFile(file, content, 0o644); err != nil {
			return err
		}
	}
	return nil
}
