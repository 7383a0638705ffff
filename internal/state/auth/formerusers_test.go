package auth

import (
	"errors"
	"strconv"
	"testing"

	"holdfast/internal/state/command"
)

// A deletion ends the certificates up to the last rotation, or up to the load that deletes, and no others (A14).
func TestEndedCertificatesOutlastTheirUser(t *testing.T) {
	s, stored := newStore()
	must := func(errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	step := func(user string, op command.CredentialOp, made int64) error {
		return s.ChangeCredential(&command.CredentialChange{
			Op: op, User: user, Seen: s.Current().revision, Made: made, Serial: []byte{1}})
	}
	want := map[string]int64{"plain": 0, "rotated": 101, "rotating": 111, "tenant": 121, "unloaded": 200,
		"cancelled": 131}
	for name := range want {
		must(s.Change(change(command.UserAdd, name, "")))
	}
	must(step("rotated", command.CredentialRotate, 100), step("rotated", command.CredentialFinish, 0))
	must(step("rotating", command.CredentialRotate, 110), step("tenant", command.CredentialRotate, 120))
	// A new password cancels a rotation between two passwords. The user's certificates work until its deletion.
	newPassword := &command.AuthChange{Op: command.UserChangePassword, User: "cancelled", Hash: []byte("hash")}
	must(s.Change(newPassword))
	must(s.ChangeCredential(&command.CredentialChange{
		Op: command.CredentialRotate, User: "cancelled", Seen: s.Current().revision, Made: 130, Hash: []byte("next")}))
	must(s.Change(newPassword))
	if u := reopened(t, stored).Current().User("cancelled"); u.IsRotating() || !u.AcceptsCertificate(1) {
		t.Errorf("after the new password, the user is %+v", u)
	}
	for _, name := range []string{"plain", "rotated", "rotating", "cancelled"} {
		must(s.Change(change(command.UserDelete, name, "")))
	}
	tenant := &Tenant{Name: "tenant", Prefix: []byte("/tenant/")}
	s.putTenant(tenant)
	s.RemoveTenant(tenant)
	s.Load(&command.AccessLoad{Now: 200, DeleteUsers: []string{"unloaded"}})

	s = reopened(t, stored)
	for name, from := range want {
		must(s.Change(&command.AuthChange{Op: command.UserAdd, User: name, NoPassword: true}))
		// The user may have a later certificate, which the next rotation must be able to end.
		if u := s.Current().User(name); u.Credentials.CertificatesFrom != from || u.HasNoCredential() {
			t.Errorf("the next user is %+v", u)
		}
	}
	if left := reopened(t, stored).Current().FormerUsers(); len(left) > 0 {
		t.Errorf("%v are left", left)
	}
}

func TestFormerUsersAreBounded(t *testing.T) {
	s, stored := newStore()
	for i := range int64(MaxFormerUsers + 1) {
		s.keepEnded(strconv.FormatInt(i, 10), i+1)
	}
	left := s.Current().FormerUsers()
	if len(left) > MaxFormerUsers || len(stored) != len(left) || left["0"] != 0 || left["5000"] == 0 {
		t.Errorf("%d are left, in %d records", len(left), len(stored))
	}
}
