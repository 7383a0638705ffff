package launch

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// FileSystems are the kinds of a Volume. They differ in how they allocate space, and in what they report as free.
var FileSystems = []string{"ext4", "xfs", "btrfs"}

// LeastVolumeBytes is the size of the smallest Volume that all FileSystems can have.
const LeastVolumeBytes = 300 << 20

// ErrNotInKernel means that no package can give the machine a Volume.
var ErrNotInKernel = errors.New("the kernel lacks it")

// A Volume is a real file system in a file, which a test may fill.
type Volume struct{ Dir string }

// MountVolume makes a Volume within the directory parent. The errors include ErrNotInKernel and ErrUnavailable.
func MountVolume(parent, fileSystem string, bytes int64) (*Volume, error) {
	if os.Geteuid() != 0 {
		return nil, fmt.Errorf("%w: to mount a file system needs root", ErrUnavailable)
	}
	if _, err := exec.LookPath("mkfs." + fileSystem); err != nil {
		return nil, fmt.Errorf("%w: %w; apt-get install e2fsprogs xfsprogs btrfs-progs", ErrUnavailable, err)
	}
	if _, err := os.Stat("/dev/loop-control"); err != nil {
		return nil, fmt.Errorf("a loop device: %w", ErrNotInKernel)
	}
	v, image := &Volume{filepath.Join(parent, "volume")}, filepath.Join(parent, "image")
	err := errors.Join(os.Mkdir(v.Dir, 0o700), os.WriteFile(image, nil, 0o600), os.Truncate(image, bytes))
	if err != nil {
		return nil, err
	}
	format := []string{"-q", image}
	if fileSystem == "ext4" {
		// No blocks are kept for root, which runs the members here. The others are as on a large disk.
		format = append([]string{"-m0", "-b4096"}, format...)
	}
	if out, err := exec.Command("mkfs."+fileSystem, format...).CombinedOutput(); err != nil {
		return nil, fmt.Errorf("make a file system: %w: %s", err, out)
	}
	out, err := exec.Command("mount", "-t", fileSystem, "-o", "loop", image, v.Dir).CombinedOutput()
	if err == nil {
		return v, nil
	}
	// The attempt has loaded the module, if there is one.
	if known, _ := os.ReadFile("/proc/filesystems"); !slices.Contains(strings.Fields(string(known)), fileSystem) {
		return nil, fmt.Errorf("%s: %w", fileSystem, ErrNotInKernel)
	}
	return nil, fmt.Errorf("mount a file system: %w: %s", err, out)
}

// Usage returns the size and the free bytes, as df shows them once the file system has completed its work.
func (v *Volume) Usage() (total, free int64, err error) {
	dir, err := os.Open(v.Dir)
	if err != nil {
		return 0, 0, err
	}
	defer dir.Close()
	var s unix.Statfs_t
	err = errors.Join(unix.Syncfs(int(dir.Fd())), unix.Fstatfs(int(dir.Fd()), &s))
	return int64(s.Blocks) * int64(s.Bsize), int64(s.Bavail) * int64(s.Bsize), err
}

// Leave lets the file of another program take all free space but this many bytes. It replaces that of the last call.
func (v *Volume) Leave(bytes int64) error {
	path := filepath.Join(v.Dir, "ballast")
	if err := os.RemoveAll(path); err != nil {
		return err
	}
	if _, _, err := v.Usage(); err != nil { // some file systems free the space only now
		return err
	}
	ballast, err := os.Create(path)
	if err != nil {
		return err
	}
	return errors.Join(allocateAllBut(ballast, bytes), ballast.Close())
}

// Close unmounts the volume, which also frees its loop device.
func (v *Volume) Close() error {
	return os.NewSyscallError("unmount "+v.Dir, unix.Unmount(v.Dir, unix.MNT_DETACH))
}
