package store

import (
	"cmp"
	"fmt"
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Describer describes a record of its family in one line, without a line break.
type Describer func(key, value []byte) string

// Dump selects what Inspect prints in addition to the summary.
type Dump struct {
	Records  bool               // print every record
	Describe map[byte]Describer // by family; records of other families are printed in Pebble's way
}

// Inspect opens the store in dir for reading and prints a summary to w: its identity, its applied record, and the
// number and size of the records of each family. If d asks for it, it prints each record, too. The member must not be
// running. The error is that of opening, reading or writing to w. Check finds all damaged files.
func Inspect(fs vfs.FS, dir string, w io.Writer, d Dump) (err error) {
	db, err := OpenReadOnly(fs, dir, Options{})
	if err != nil {
		return err
	}
	defer func() {
		err = cmp.Or(err, db.Close(false))
	}()
	a, err := db.Applied()
	if err != nil {
		return err
	}
	out := &printer{w: w}
	out.line("store            %s, format %d", dir, FormatVersion)
	out.line("identity         %v", db.Identity)
	out.line("applied          index %d, term %d", a.Position.Index, a.Position.Term)
	out.line("revision         %d, compacted %d", a.Revision, a.Compacted)
	out.line("digest           %016x", a.Digest)
	out.line("elapsed          %d ns", a.Elapsed)
	out.line("machine version  %d", a.MachineVersion)
	out.line("live             %d keys, %d bytes, %d versions", a.LiveKeys, a.LiveBytes, a.Versions)
	out.line("on disk          %d bytes", db.Usage())
	for _, family := range Families {
		records, size := 0, 0
		lower, upper := FamilyBounds(family.First)
		describe := d.Describe[family.First]
		if describe == nil {
			describe = DescribeRaw
		}
		err := db.Visit(lower, upper, func(key, value []byte) error {
			records++
			size += len(key) + len(value)
			if d.Records {
				out.line("%s", describe(key, value))
			}
			return out.err
		})
		if err != nil {
			return err
		}
		out.line("%-16s %d records, %d bytes", family.Name, records, size)
	}
	return out.err
}

// DescribeRaw prints the key and value of a record. It serves families without a Describer.
func DescribeRaw(key, value []byte) string {
	return fmt.Sprintf("%v = %q", Comparer.FormatKey(key), value)
}

// printer keeps the first error of a writer, so that its callers need not check each line.
type printer struct {
	w   io.Writer
	err error
}

func (p *printer) line(format string, args ...any) {
	if p.err == nil {
		_, p.err = fmt.Fprintf(p.w, format+"\n", args...)
	}
}
