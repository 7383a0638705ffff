package tenants

import (
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/cli/credfile"
	"holdfast/internal/lib/directory"
	"holdfast/internal/lib/lazy"
	"holdfast/internal/lib/tlsconf"
)

// The files of a new credential are first staged: they are written with a suffix. When the cluster has the credential,
// they are published under their own names, and only then are the staged ones removed. The last file is staged last and
// removed first. So while that one exists, all do, and a run that was killed at any point can be continued.

const stagedSuffix = ".new"

// credential is a password or a certificate.
type credential struct {
	password    string
	certificate []byte   // DER
	contents    [][]byte // of its files
}

// credentialFiles is a directory with the files of one kind of credential.
type credentialFiles interface {
	// paths returns the files of a user.
	paths(user string) []string
	// read returns the credential in such files, or in their staged copies. It refuses those of another user.
	read(user string, paths []string) (*credential, error)
	// create returns the contents of the files with a new credential. position is that of the user in the command.
	create(user string, position int) ([][]byte, error)
}

func stagedPaths(files credentialFiles, user string) (paths []string) {
	for _, path := range files.paths(user) {
		paths = append(paths, path+stagedSuffix)
	}
	return paths
}

// readFiles returns the credential in a user's files, and the one that an earlier run has staged. Each may be nil.
func readFiles(files credentialFiles, user string) (published, staged *credential, err error) {
	if paths := stagedPaths(files, user); cmdline.Exists(paths[len(paths)-1]) {
		if staged, err = files.read(user, paths); err != nil {
			return nil, nil, err
		}
	}
	paths := files.paths(user)
	if !slices.ContainsFunc(paths, cmdline.Exists) {
		return nil, staged, nil
	}
	published, err = files.read(user, paths)
	switch {
	case staged == nil:
		return published, nil, err
	case err != nil && len(paths) == 1:
		return nil, nil, err
	case err != nil: // the earlier run has replaced only some of them
		return nil, staged, nil
	case slices.EqualFunc(published.contents, staged.contents, bytes.Equal):
		// That run had done its work. Its credential may have ended since, and must not be sent again.
		return published, nil, unstage(files, user)
	}
	return published, staged, nil
}

// stage makes a new credential, and writes it durably.
func stage(files credentialFiles, user string, position int) (*credential, error) {
	contents, err := files.create(user, position)
	if err != nil {
		return nil, err
	}
	paths := stagedPaths(files, user)
	if !cmdline.Exists(paths[len(paths)-1]) { // the others were never sent without it
		if err := removeAll(paths[:len(paths)-1]); err != nil {
			return nil, err
		}
	}
	for i, path := range paths {
		if err := directory.CreateFile(path, contents[i], modeOf(files.paths(user)[i])); err != nil {
			return nil, err
		}
	}
	return files.read(user, paths)
}

func modeOf(path string) fs.FileMode {
	if strings.HasSuffix(path, ".crt") {
		return 0o644
	}
	return 0o600
}

// publish puts a staged credential into the user's files. Each is replaced atomically, and keeps its mode and owner, so
// that the program that has read it still can.
func publish(files credentialFiles, user string, c *credential) error {
	for i, path := range files.paths(user) {
		err := directory.CreateFile(path, c.contents[i], modeOf(path))
		if errors.Is(err, fs.ErrExist) {
			err = directory.UpdateFile(path, func(string) ([]byte, error) { return c.contents[i], nil })
		}
		if err != nil {
			return fmt.Errorf("the cluster has the new credential, and the same command completes its files: %w", err)
		}
	}
	return unstage(files, user)
}

func unstage(files credentialFiles, user string) error { return removeAll(stagedPaths(files, user)) }

// temporaryName matches the file in which package directory prepares a user's file or its staged copy.
var temporaryName = lazy.Regexp(`^\.(.+?)(?:\.new)?\.\d+$`)

// removeTemporaries removes the hidden copies of the users' files that a killed run has left in dir. They have live
// credentials, and dir is handed out. A run that is still writing one fails, and can be repeated.
func removeTemporaries(files credentialFiles, dir string, users []string) error {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	isOfUser := map[string]bool{}
	for _, user := range users {
		for _, path := range files.paths(user) {
			isOfUser[filepath.Base(path)] = true
		}
	}
	var paths []string
	for _, entry := range entries {
		if match := temporaryName().FindStringSubmatch(entry.Name()); match != nil && isOfUser[match[1]] {
			paths = append(paths, filepath.Join(dir, entry.Name()))
		}
	}
	return errors.Join(err, removeAll(paths))
}

// removeAll removes those of the files that exist, the last one first.
func removeAll(paths []string) error {
	for _, path := range slices.Backward(paths) {
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// rotatedLogins are the credentialFiles of passwords.
type rotatedLogins struct {
	*loginFiles
	prefixes map[string]string // of the tenants
}

func newRotatedLogins(dir string, s *session) (credentialFiles, error) {
	tenants, err := s.list("")
	if err != nil {
		return nil, err
	}
	l := &rotatedLogins{prefixes: map[string]string{}}
	for _, t := range tenants {
		l.prefixes[t.Name] = string(t.Prefix)
	}
	if l.loginFiles, err = newLoginFiles(dir, s); err != nil {
		return nil, err
	}
	return l, nil
}

func (l *rotatedLogins) paths(user string) []string { return []string{l.path(user)} }

func (l *rotatedLogins) read(user string, paths []string) (*credential, error) {
	f, err := credfile.Read(paths[0])
	switch {
	case err != nil:
		return nil, err
	case f.User != user:
		return nil, fmt.Errorf("%s is for the user %q: move it away, or choose another --out", paths[0], f.User)
	case !l.overlaps(f) || !l.trustsMembers(f):
		return nil, l.ofAnotherCluster(paths[0])
	}
	content, err := os.ReadFile(paths[0])
	return &credential{password: f.Password, contents: [][]byte{content}}, err
}

func (l *rotatedLogins) create(user string, position int) ([][]byte, error) {
	text, err := credfile.WithPassword(l.path(user), rand.Text())
	if errors.Is(err, fs.ErrNotExist) {
		f := l.beginningAt(position)
		f.User, f.Password, f.Prefix = user, rand.Text(), l.prefixes[user]
		text, err = f.Encode()
	}
	return [][]byte{text}, err
}

// rotatedCertificates are the credentialFiles of certificates from the secret.
type rotatedCertificates struct{ files *certificateFiles }

func newRotatedCertificates(dir string, to *connect.Connector) (credentialFiles, error) {
	if to.SecretFile == "" {
		return nil, cmdline.BadArguments("--certificate needs the cluster's --secret-file; " +
			"certificates from your own CA are not rotated here")
	}
	files, err := newCertificateFiles(dir, to)
	return rotatedCertificates{files}, err
}

func (c rotatedCertificates) paths(user string) []string {
	cert, key, _ := c.files.paths(user)
	return []string{key, cert}
}

func (c rotatedCertificates) read(user string, paths []string) (*credential, error) {
	key, keyErr := os.ReadFile(paths[0])
	cert, certErr := os.ReadFile(paths[1])
	pair, err := tls.X509KeyPair(cert, key) //nolint:forbidigo // our files have one block, so damage is an error
	switch {
	case keyErr != nil || certErr != nil || err != nil:
		return nil, fmt.Errorf("%s and %s are not a key and its certificate: move them away, or choose another --out",
			paths[0], paths[1])
	case pair.Leaf.Subject.CommonName != user || tlsconf.SecretOf(pair.Leaf) == "":
		return nil, fmt.Errorf("%s is not from the secret, or is for another user: move it away, or choose another --out",
			paths[1])
	}
	return &credential{certificate: pair.Leaf.Raw, contents: [][]byte{key, cert}}, nil
}

func (c rotatedCertificates) create(user string, _ int) ([][]byte, error) {
	if err := errors.Join(tlsconf.CheckName(user), checkNotCA(user)); err != nil {
		return nil, err
	}
	cert, key := c.files.secrets.Issue(user, true, certificateLife)
	return [][]byte{key, cert}, c.files.writeCA()
}
