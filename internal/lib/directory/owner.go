package directory

import (
	"os"
	"os/user"
	"strconv"
	"syscall"
)

// Owner returns the user id of the owner of a file or directory.
func Owner(path string) (uint32, error) {
	info, err := os.Stat(path)
	if err != nil {
		return 0, err
	}
	return info.Sys().(*syscall.Stat_t).Uid, nil
}

// UserName returns the name of a user, or its id if it has no name. chown accepts both.
func UserName(id uint32) string {
	text := strconv.FormatUint(uint64(id), 10)
	if u, err := user.LookupId(text); err == nil {
		return u.Username
	}
	return text
}
