package config

import (
	"encoding/json"
	"slices"
	"strings"
)

// Rotation has the rules for replacing a log file and deleting old ones.
type Rotation struct {
	MaxSize    int  `json:"maxsize"`    // in MB; 0 means 100
	MaxAge     int  `json:"maxage"`     // days for which old files are kept; 0 means for ever
	MaxBackups int  `json:"maxbackups"` // number of old files that are kept; 0 means all
	LocalTime  bool `json:"localtime"`  // use local time in the names of old files, not UTC
	Compress   bool `json:"compress"`   // compress old files with gzip
}

// Rotation returns the log file to rotate, which is one of LogOutputs, and the rules. file is "" if rotation is off.
func (c *Config) Rotation() (file string, how Rotation) {
	if !c.EnableLogRotation {
		return "", Rotation{}
	}
	how, _ = decodeRotation(c.LogRotationConfigJSON)
	return c.logFiles()[0], how
}

// AuditRotation returns the rules for the audit file.
func (c *Config) AuditRotation() Rotation {
	how, _ := decodeRotation(c.LogRotationConfigJSON)
	return how
}

func checkAuditFile(c *Config) string {
	if c.AuditLog == "" && (c.AuditRequired || len(c.AuditSkipPrefix)+len(c.AuditSkipUser) > 0) {
		return "needs --audit-log"
	}
	return ""
}

// logFiles returns the elements of LogOutputs that are files.
func (c *Config) logFiles() []string {
	return slices.DeleteFunc(slices.Clone(c.LogOutputs), func(output string) bool {
		return output == "stderr" || output == "stdout" || output == "default"
	})
}

// decodeRotation parses --log-rotation-config-json. The complaint says what is wrong, or is empty.
func decodeRotation(text string) (r Rotation, complaint string) {
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.DisallowUnknownFields()
	switch err := decoder.Decode(&r); {
	case err != nil || !json.Valid([]byte(text)): // the decoder ignores what follows the object
		return r, `must be a JSON object such as {"maxsize": 100, "maxage": 7, "maxbackups": 5, "localtime": false, "compress": true}`
	case r.MaxSize < 0 || r.MaxAge < 0 || r.MaxBackups < 0:
		return r, "no number in it may be negative"
	}
	return r, ""
}

func checkRotationJSON(c *Config) string {
	_, complaint := decodeRotation(c.LogRotationConfigJSON)
	return complaint
}

func (c *Config) checkRotation() error {
	if c.EnableLogRotation && len(c.logFiles()) != 1 {
		return valueError("--enable-log-rotation is on, but --log-outputs is %s: it must have exactly one file", strings.Join(c.LogOutputs, ","))
	}
	return nil
}
