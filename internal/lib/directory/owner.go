package directory

import (
	"os"
	"os/user"
	"strconv"

	"holdfast/internal/lib/platform"
)

// Owner returns the user id of the owner of a file or directory. On Windows it is always 0.
func Owner(path string) (uint32, error) {
	info, err := os.Stat(path)
	if err != nil {
		return 0, err
	}
	uid, _, _ := platform.Owner(info)
	return uid, nil
}

// UserName returns the name of a user, or its id if it has no name. chown accepts both.
func UserName(id uint32) string {
	text := strconv.FormatUint(uint64(id), 10)
	if u, err := user.LookupId(text); err == nil {
		return u.Username
	}
	return text
}
