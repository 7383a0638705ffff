package config

import "fmt"

// legacyValues has the values that earlier releases read in some settings, if they differ from the text as typed. These
// settings decide where the data is and to which cluster it belongs. In the configuration file, earlier releases read
// 010 as 8, 1.10 as 1.1 and no as false. Everywhere, they kept a line break at the end of a value. The member uses the
// earlier values to find data that was created under them. A field is empty if both readings are equal.
type legacyValues struct {
	name, dataDir, token, discoveryToken string
}

// EarlierDataDir returns the data directory that earlier releases used with these settings, or "" if it is DataDir.
func (c *Config) EarlierDataDir() string { return c.legacy.dataDir }

// EarlierToken returns the InitialClusterToken that earlier releases read in these settings, or "" if it is the same.
func (c *Config) EarlierToken() string { return c.legacy.token }

// EarlierDiscoveryToken returns the DiscoveryToken that earlier releases read in these settings, or
// "" if it is the same.
func (c *Config) EarlierDiscoveryToken() string { return c.legacy.discoveryToken }

// readLegacyValues sets c.legacy. It must be called before anything is derived from the name. If the
// initial cluster lists the member under the earlier reading of its name, that becomes the name.
func (c *Config) readLegacyValues(values map[string]rawValue) []Warning {
	c.legacy = legacyValues{
		name: values["name"].legacy, dataDir: values["data-dir"].legacy,
		token: values["initial-cluster-token"].legacy, discoveryToken: values["discovery-token"].legacy,
	}
	if c.legacy.name == "" || values["initial-cluster"].source == FromDefault {
		return nil
	}
	_, typed := c.InitialMemberNamed(c.Name)
	_, read := c.InitialMemberNamed(c.legacy.name)
	if typed || !read {
		return nil
	}
	w := Warning(fmt.Sprintf("The name is %s, but --initial-cluster lists this member as %s, which is how earlier releases read it; it keeps that name. "+
		"Write the same name in both places.", c.Name, c.legacy.name))
	c.Name, c.legacy.name = c.legacy.name, ""
	return []Warning{w}
}
