//go:build !linux

package writeback

import "errors"

// kernel has no call that writes a part of a file back.
type kernel struct{}

func (kernel) device(uintptr) (number uint64, ok bool) { return 0, false }

func (kernel) writeBack(uintptr, int64, int64) error { return errors.ErrUnsupported }
