package keydir

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"strings"
)

// source is the content of sourceFile, as JSON. A folder of 0.9.0 has none.
type source struct {
	Prefix string `json:"prefix"`
	// Names is a hash of the paths of the keys of Version. It tells the file of a deleted key from one that a program
	// has added. It has no values, which may be secret.
	Version string `json:"version"`
	Names   string `json:"names"`
}

// maxSourceBytes is more than any prefix that fits into an argument needs.
const maxSourceBytes = 1 << 20

// readSource returns the zero value if there is no sourceFile.
func readSource(root *os.Root) (s source, err error) {
	text, err := readAtMost(root, sourceFile, maxSourceBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return s, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &s)
	}
	if err != nil {
		return s, fmt.Errorf("its file %s cannot be read: %w", sourceFile, err)
	}
	return s, nil
}

// checkPrefix refuses a folder that has a version of another prefix.
func checkPrefix(root *os.Root, prefix string) error {
	s, err := readSource(root)
	if err != nil || s.Prefix == "" || s.Prefix == prefix || versionIn(root) == "" {
		return err
	}
	return fmt.Errorf("it has the files of the prefix %q, which those of %q would replace: "+
		"give each prefix a folder of its own", s.Prefix, prefix)
}

// writeSource replaces sourceFile, by way of a scratch folder.
func (d *Dir) writeSource(scratch, version, names string) error {
	text, _ := json.Marshal(source{d.Prefix, version, names}) // it has only strings
	temporary := path.Join(scratch, sourceFile)
	if err := createFile(d.root, temporary, append(text, '\n')); err != nil {
		return err
	}
	if err := syncOne(d.root, temporary); err != nil {
		return err
	}
	return d.root.Rename(temporary, sourceFile)
}

// IsAccepted reports whether the folder records that the command has succeeded for the current version.
func (d *Dir) IsAccepted() bool {
	version, command := d.readMark()
	return version != "" && version == d.Version() && command == d.commandHash()
}

// Accept records that the command has succeeded for the current version. d knows that even after an error.
func (d *Dir) Accept() error {
	d.accepted = d.Version()
	return d.writeMark(d.accepted + " " + d.commandHash())
}

// commandHash stands for the command, whose arguments may be secret.
func (d *Dir) commandHash() string {
	return fmt.Sprintf("%x", sha256.Sum256(fmt.Appendf(nil, "%q", d.Command)))
}

// readMark returns empty strings if the mark is missing or torn, which only repeats the command.
func (d *Dir) readMark() (version, command string) {
	mark, _ := readAtMost(d.root, doneFile, 256)
	version, command, _ = strings.Cut(strings.TrimSpace(string(mark)), " ")
	if !versionName().MatchString(version) {
		return "", ""
	}
	return version, command
}

// reserveMark gives doneFile its room on the disk while there is some.
func (d *Dir) reserveMark() error {
	if d.Command == nil || isRegular(d.root, doneFile) {
		return nil
	}
	return d.writeMark("none")
}

// writeMark overwrites doneFile in place, which most file systems allow on a full disk.
func (d *Dir) writeMark(line string) error {
	file, err := d.root.OpenFile(doneFile, os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	size, err := file.WriteString(line + "\n")
	if err == nil {
		err = errors.Join(file.Truncate(int64(size)), file.Sync())
	}
	return errors.Join(err, file.Close())
}
