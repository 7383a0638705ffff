package etcdfile

import (
	"cmp"
	"encoding/base64"

	"golang.org/x/crypto/bcrypt"

	"holdfast/internal/state/command"
)

const (
	// maxHashCost bounds the time to hash a password to some seconds.
	maxHashCost = 16
	// passwordBytes is how much of a password bcrypt uses. The version in etcd 3.4 ignores the
	// rest, newer ones refuse longer passwords.
	passwordBytes = 72
)

// hashOf returns the hash of a password in etcd's log. From version 3.5 on, the log contains the
// hash. Older logs contain the password, which each member hashed when it applied the entry.
func (r *logReader) hashOf(password, hashed string) ([]byte, error) {
	if hashed != "" || password == "" {
		hash, err := base64.StdEncoding.DecodeString(hashed)
		if err != nil {
			return nil, errRecord
		}
		return hash, nil
	}
	// The data does not contain etcd's setting of the cost, but existing hashes show it.
	cost := cmp.Or(r.hashCost, bcrypt.DefaultCost)
	return bcrypt.GenerateFromPassword([]byte(password[:min(len(password), passwordBytes)]), min(cost, maxHashCost))
}

// setPassword makes c the change of a user, with a password or its hash.
func (r *logReader) setPassword(c *command.Command, change command.AuthChange, password, hashed string) (err error) {
	if !change.NoPassword {
		change.Hash, err = r.hashOf(password, hashed)
	}
	c.Kind, c.Payload = command.KindAuth, command.AppendAuthChange(nil, &change)
	return err
}
