package hardware

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"sync"
	"time"
)

// Disk is ext4 on a loop device, whose backing file a process of its own serves from memory.
//
// The teardown cannot hang. That process alone holds /dev/fuse, and its mount namespace has none of the disks. So it
// never waits for a disk, and its end fails all requests. The loop device clears itself when its last user is gone.
// Never freeze the file system: a frozen one outlives its mounts, and its writers cannot be killed.
//
// Remount and Close must not run at the same time. Any goroutine may call the other methods.
type Disk struct {
	dir     string
	device  *exec.Cmd
	loop    *os.File
	mounted bool

	mu      sync.Mutex // for a change and its answer
	changes *os.File
	answers *json.Decoder
}

// NewDisk creates dir, and mounts an empty disk on it. Only this program and its children see the mount.
func NewDisk(dir string, model DiskModel) (*Disk, error) {
	d := &Disk{dir: dir}
	err := d.create()
	if err == nil {
		err = d.Become(model)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("make a disk: %w", err), d.Close())
	}
	return d, nil
}

// Dir returns the directory on which the disk is mounted.
func (d *Disk) Dir() string { return d.dir }

// Become changes the model for all later requests.
func (d *Disk) Become(model DiskModel) error {
	_, err := d.send(change{Model: &model})
	return err
}

// Stall lets the device answer nothing for a time, and returns at once. It replaces an earlier stall, so 0 ends that.
// A process that waits for the device may not end before the stall does, even after SIGKILL.
func (d *Disk) Stall(length time.Duration) error {
	_, err := d.send(change{Stall: &length})
	return err
}

// Counters returns what the device has been asked so far. Call Sync first to include what waits in the page cache.
func (d *Disk) Counters() (Counters, error) { return d.send(change{}) }

func (d *Disk) send(c change) (counters Counters, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err = json.NewEncoder(d.changes).Encode(c); err == nil {
		err = d.answers.Decode(&counters)
	}
	if err != nil {
		return Counters{}, fmt.Errorf("reach the device of %s: %w", d.dir, err)
	}
	return counters, nil
}

// Close discards the disk. A process that still uses it gets I/O errors.
func (d *Disk) Close() (err error) {
	if d.mounted {
		// The unmount writes the page cache back, which should not take the model's time.
		err = errors.Join(d.Become(DiskModel{}), d.Stall(0), d.detach())
	}
	if d.loop != nil {
		err = errors.Join(err, d.loop.Close())
	}
	if d.device != nil {
		err = errors.Join(err, d.changes.Close(), d.device.Wait())
	}
	d.mounted, d.loop, d.device = false, nil, nil
	return err
}
