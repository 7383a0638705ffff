package machine

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"holdfast/internal/lib/codec"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/storage/store"
)

// Alarm is a problem of one member that the whole cluster knows of until it is cleared.
type Alarm struct {
	Member ident.MemberID
	Type   command.AlarmType
}

// known reports whether a is an alarm of this version. A request from a newer client may name others.
func (a Alarm) known() bool {
	switch a.Type {
	case command.AlarmNoSpace, command.AlarmCorrupt:
		return true
	case command.AlarmDowngrade:
		return a.Member == 0
	}
	return false
}

// The record of an alarm:
//
//	x <member, 8 BE> <type, 1 byte> 00  ->  version (1 byte: 1) | crc32c (4 BE) of key and version
const alarmVersion = 1

// ErrAlarmRecord means that a stored alarm is damaged, or of a version that this program does not know.
var ErrAlarmRecord = errors.New("a record of an alarm cannot be read")

func alarmKey(a Alarm) []byte {
	name := append(binary.BigEndian.AppendUint64(nil, uint64(a.Member)), byte(a.Type))
	return store.AppendKey(nil, store.FamilyAlarm, string(name))
}

// encodeAlarm returns the value of an alarm's record. The key alone names the alarm.
func encodeAlarm(key []byte) []byte {
	sum := codec.Checksum(key, []byte{alarmVersion})
	return binary.BigEndian.AppendUint32([]byte{alarmVersion}, sum)
}

// decodeAlarm reads an alarm from its record. The key is a prefix byte | member id (8) | type (1) | 0. The value is
// only a format version and a checksum (5 bytes). The error is ErrAlarmRecord.
func decodeAlarm(key, value []byte) (Alarm, error) {
	if len(key) != 11 || key[0] != store.FamilyAlarm || key[10] != 0 || len(value) != 5 || string(encodeAlarm(key)) != string(value) {
		return Alarm{}, fmt.Errorf("%w: its key is %x, its value %x", ErrAlarmRecord, key, value)
	}
	a := Alarm{Member: ident.MemberID(binary.BigEndian.Uint64(key[1:])), Type: command.AlarmType(key[9])}
	if !a.known() {
		return Alarm{}, fmt.Errorf("%w: it is of type %d", ErrAlarmRecord, a.Type)
	}
	return a, nil
}

// loadAlarms reads the alarms, ordered by member and type.
func loadAlarms(r store.Reader) (alarms []Alarm, err error) {
	err = store.Walk(r, store.FamilyOptions(store.FamilyAlarm), "read the alarms", func(key, value []byte) error {
		a, err := decodeAlarm(key, value)
		alarms = append(alarms, a)
		return err
	})
	return alarms, err
}

// Alarms returns the raised alarms, ordered by member and type. Any goroutine may call it. The
// caller must not change the result.
func (m *Machine) Alarms() []Alarm { return *m.alarms.Load() }

// alarmCommand raises or clears one alarm. The body of the reply has the field alarms of an
// AlarmResponse. It holds the alarm if it is raised now, by this command or an earlier one, or if
// this command cleared it. A request for an unknown alarm does nothing.
func (p *Pending) alarmCommand(c command.Alarm) error {
	a := Alarm{c.Member, c.Type}
	switch i, found := slices.BinarySearchFunc(*p.alarms, a, compareAlarms); {
	case !a.known():
		return nil
	case c.Action == command.AlarmRaise && !found:
		key := alarmKey(a)
		p.machine.batch.Set(key, encodeAlarm(key))
		p.digest.numbers('Q', uint64(a.Member), uint64(a.Type))
		p.alarms = new(slices.Insert(slices.Clone(*p.alarms), i, a))
	case c.Action == command.AlarmClear && found:
		p.clearAlarms(func(have Alarm) bool { return have == a })
	case c.Action != command.AlarmRaise:
		return nil
	}
	if r := &p.executor; r.wantResponse {
		one := appendVarint([]byte{tagAlarmMember}, uint64(a.Member))
		one = appendVarint(append(one, tagAlarmType), uint64(a.Type))
		r.body = appendMessage(r.body, tagAlarms, one)
	}
	return nil
}

// clearAlarms deletes the alarms that match, and adds that to the running digest, the hash by which members compare
// their states. It copies the list, because readers share it.
func (p *Pending) clearAlarms(match func(Alarm) bool) {
	for _, a := range *p.alarms {
		if match(a) {
			p.machine.batch.Delete(alarmKey(a))
			p.digest.numbers('q', uint64(a.Member), uint64(a.Type))
		}
	}
	p.alarms = new(slices.DeleteFunc(slices.Clone(*p.alarms), match))
}

func compareAlarms(a, b Alarm) int {
	return cmp.Or(cmp.Compare(a.Member, b.Member), cmp.Compare(a.Type, b.Type))
}
