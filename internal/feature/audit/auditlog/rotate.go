package auditlog

import (
	"compress/gzip"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// nameTimeLayout is the time in the name of a rotated file, as in the names of old log files.
const nameTimeLayout = "2006-01-02T15-04-05.000"

// rotate renames the current file and begins a new one with head.
func (f *File) rotate(head *Line) error {
	if err := f.Sync(); err != nil {
		return err
	}
	if err := f.file.Close(); err != nil {
		return err
	}
	now := time.Now()
	if !f.o.LocalTime {
		now = now.UTC()
	}
	rotated, err := f.rotatedName(now)
	if err != nil {
		return err
	}
	if err := os.Rename(f.path, rotated); err != nil {
		return err
	}
	if err := f.create(); err != nil {
		return err
	}
	if err := f.writeHeader(head); err != nil {
		return err
	}
	if f.o.Compress {
		if err := compress(rotated); err != nil {
			return err
		}
	}
	return f.removeOld(now)
}

// rotatedName returns the name that the current file gets when it is rotated. It comes after the names of all
// other rotated files, also if the clock was set back, or if several files were filled in a millisecond.
func (f *File) rotatedName(now time.Time) (string, error) {
	files, err := Files(f.path)
	if err != nil {
		return "", err
	}
	stem, ext := splitName(f.path)
	name := now.Format(nameTimeLayout)
	for _, file := range files {
		// The times are compared as they are written, because local time may go back.
		if last, ownRotation := rotationTime(f.path, file, time.UTC); ownRotation && name <= last.Format(nameTimeLayout) {
			name = last.Add(time.Millisecond).Format(nameTimeLayout)
		}
	}
	return stem + name + ext, nil
}

// splitName returns what the name of a rotated file has before and after its time.
func splitName(path string) (stem, ext string) {
	ext = filepath.Ext(path)
	return strings.TrimSuffix(path, ext) + "-", ext
}

// compress replaces a file by its gzip form.
func compress(path string) (err error) {
	from, err := os.Open(path)
	if err != nil {
		return err
	}
	defer from.Close()
	to, err := os.OpenFile(path+".gz", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	w := gzip.NewWriter(to)
	_, err = io.Copy(w, from)
	if err := errors.Join(err, w.Close(), to.Sync(), to.Close()); err != nil {
		return errors.Join(err, os.Remove(path+".gz"))
	}
	return os.Remove(path)
}

// removeOld removes the files that the member has rotated and that exceed MaxBackups or MaxAge. It leaves those of logrotate
// alone.
func (f *File) removeOld(now time.Time) error {
	files, err := Files(f.path)
	if err != nil {
		return err
	}
	files = slices.DeleteFunc(files, func(name string) bool {
		_, own := rotationTime(f.path, name, time.UTC)
		return !own
	})
	for i, name := range files {
		tooMany := f.o.MaxBackups > 0 && len(files)-i > f.o.MaxBackups
		written, known := rotationTime(f.path, name, now.Location())
		if tooMany || f.o.MaxAge > 0 && known && now.Sub(written) > f.o.MaxAge {
			err = errors.Join(err, os.Remove(name))
		}
	}
	return err
}

// rotationTime returns the time in the name of a rotated file.
func rotationTime(path, name string, zone *time.Location) (time.Time, bool) {
	stem, ext := splitName(path)
	text, found := strings.CutPrefix(name, stem)
	text, ended := strings.CutSuffix(strings.TrimSuffix(text, ".gz"), ext)
	if !found || !ended {
		return time.Time{}, false
	}
	t, err := time.ParseInLocation(nameTimeLayout, text, zone)
	return t, err == nil
}
