package objstore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
	"gopkg.in/ini.v1"

	"holdfast/internal/lib/directory"
)

const (
	credentialsFileVariable = "AWS_SHARED_CREDENTIALS_FILE"
	configFileVariable      = "AWS_CONFIG_FILE"
	maxSharedFileBytes      = 4 << 20
)

// sharedFiles is the content of Amazon's files config and credentials.
type sharedFiles struct {
	profiles map[string]profile
	paths    []string // where they were looked for
}

// readSharedFiles reads both files. A setting in credentials overrides the same one in config. needed tells that the
// user has named a profile.
func readSharedFiles(needed bool) (*sharedFiles, error) {
	f := &sharedFiles{profiles: map[string]profile{}}
	config, err := f.read(configFileVariable, "config", needed)
	if err != nil {
		return nil, err
	}
	for _, section := range config {
		if name, ok := strings.CutPrefix(section.Name(), "profile "); ok || name == "default" {
			f.add(name, section)
		}
	}
	secrets, err := f.read(credentialsFileVariable, "credentials", needed)
	for _, section := range secrets {
		f.add(section.Name(), section)
	}
	return f, err
}

// read returns the sections of the file that a variable names, or else of the file base in ~/.aws.
func (f *sharedFiles) read(variable, base string, needed bool) ([]*ini.Section, error) {
	path := os.Getenv(variable)
	needed = needed || path != ""
	if path == "" {
		home, err := os.UserHomeDir()
		if err != nil {
			f.paths = append(f.paths, fmt.Sprintf("~/.aws/%s (%v)", base, err))
			return nil, nil
		}
		path = filepath.Join(home, ".aws", base)
	}
	f.paths = append(f.paths, path)
	content, err := directory.ReadAtMost(vfs.Default, path, maxSharedFileBytes+1)
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ENOTDIR):
		return nil, nil
	case errors.Is(err, fs.ErrPermission) && !needed: // services are often locked out of their home directory
		return nil, nil
	case err != nil:
		return nil, err
	case len(content) > maxSharedFileBytes:
		return nil, fmt.Errorf("%s has more than %d MiB", path, maxSharedFileBytes>>20)
	}
	options := ini.LoadOptions{SpaceBeforeInlineComment: true, PreserveSurroundedQuote: true}
	file, err := ini.LoadSources(options, content)
	if err != nil {
		// The library's error quotes the line, which may have a secret.
		return nil, fmt.Errorf("%s has a line that is neither [section] nor name = value", path)
	}
	return file.Sections(), nil
}

// add copies the settings of a section into a profile.
func (f *sharedFiles) add(name string, section *ini.Section) {
	name = strings.TrimSpace(name)
	if f.profiles[name] == nil {
		f.profiles[name] = profile{}
	}
	for key, value := range section.KeysHash() {
		if key = strings.ToLower(key); key != "credential_process" { // there, quotes group words
			value = strings.Trim(value, `"'`)
		}
		f.profiles[name][key] = value
	}
}
