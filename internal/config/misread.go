package config

import "slices"

// MisreadDataDirs returns the directories in which release 0.1.0 may have stored the data of these settings. It read
// 010 in a configuration file as 8, and kept the carriage return of a file of variables from Windows. They are never
// used, but a member must not begin an empty store beside its data.
func (c *Config) MisreadDataDirs() (dirs []string) {
	text, dirOf := c.DataDir, func(dir string) string { return dir }
	if !c.given("data-dir") {
		text, dirOf = c.Name, c.defaultDataDir
	}
	number, _ := value{read: readPlain(text)}.asNumber(Setting{Kind: Text})
	dirs = []string{dirOf(number), dirOf(text + "\r")}
	return slices.DeleteFunc(dirs, func(dir string) bool { return dir == dirOf(text) })
}
