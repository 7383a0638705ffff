package backups

import (
	"maps"
	"slices"
)

// A save is one run of "backup".
type save struct {
	order    int // in time
	history  int
	revision int64
	keys     string
	previous *save // nil for a full backup
}

// A file is a save in one folder.
type file struct {
	*save
	damaged, headerLost bool
}

// A folder has files by their names.
type folder struct {
	path  string
	files map[string]file
}

func (f *folder) names() []string { return slices.Sorted(maps.Keys(f.files)) }

// intact reports whether the folder has all files that a save needs, undamaged.
func (f *folder) intact(s *save) bool {
	for _, candidate := range f.files {
		if candidate.save == s && !candidate.damaged {
			return s.previous == nil || f.intact(s.previous)
		}
	}
	return false
}

// histories returns the saves of each history in the order of time, as far as their headers tell.
func (f *folder) histories() map[int][]*save {
	histories := map[int][]*save{}
	for _, file := range f.files {
		if !file.headerLost {
			histories[file.history] = append(histories[file.history], file.save)
		}
	}
	for _, saves := range histories {
		slices.SortFunc(saves, func(a, b *save) int { return a.order - b.order })
	}
	return histories
}

// successor returns the saves of the history that succeeds all others, or nil.
func (f *folder) successor() []*save {
	histories := f.histories()
	for id, saves := range histories {
		succeedsAll := true
		for otherID, other := range histories {
			first, last := saves[0], other[len(other)-1]
			if otherID != id && (first.revision < last.revision+500_000_000 || last.order > first.order) {
				succeedsAll = false
			}
		}
		if succeedsAll {
			return saves
		}
	}
	return nil
}

// expected returns the only save that a restore may choose by itself, or nil. If certain, it must not fail.
func (f *folder) expected() (s *save, certain bool) {
	for _, file := range f.files {
		if file.headerLost && file.previous == nil { // it may be of any history
			return nil, false
		}
	}
	certain = !slices.ContainsFunc(f.names(), func(name string) bool { return f.files[name].headerLost })
	for _, s := range slices.Backward(f.successor()) {
		if f.intact(s) {
			return s, certain
		}
		certain = false
	}
	return nil, false
}

// intactFulls counts the full backups of a history that can be restored.
func (f *folder) intactFulls(history int) (n int) {
	for _, file := range f.files {
		if file.history == history && file.previous == nil && !file.damaged {
			n++
		}
	}
	return n
}
