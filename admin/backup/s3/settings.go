package s3

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"

	"gopkg.in/ini.v1"
)

const amazon = "https://s3.amazonaws.com"

// settings say where the store is.
type settings struct{ endpoint, region, authorities string }

// readSettings prefers the environment to the profile. The profile's region and authorities count
// only together with its endpoint: Amazon tells a bucket's region, which may not be the profile's.
func readSettings() (settings, error) {
	s := settings{cmp.Or(os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL")),
		cmp.Or(os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION")), os.Getenv("AWS_CA_BUNDLE")}
	if s.endpoint != "" {
		return s, nil
	}
	p, err := readProfile(cmp.Or(os.Getenv("AWS_PROFILE"), "default"))
	if err != nil {
		return s, err
	}
	ignored := cmp.Or(os.Getenv("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS"), p["ignore_configured_endpoint_urls"])
	if p["endpoint_url"] == "" || strings.EqualFold(ignored, "true") {
		return settings{amazon, s.region, s.authorities}, nil
	}
	return settings{p["endpoint_url"], cmp.Or(s.region, p["region"]), cmp.Or(s.authorities, p["ca_bundle"])}, nil
}

// readProfile merges a profile from AWS's two files. An endpoint for S3 replaces the general one.
func readProfile(name string) (map[string]string, error) {
	config, err := readFile("AWS_CONFIG_FILE", "config")
	if err != nil {
		return nil, err
	}
	credentials, err := readFile("AWS_SHARED_CREDENTIALS_FILE", "credentials")
	if err != nil {
		return nil, err
	}
	title := "profile " + name
	if !config.HasSection(title) {
		title = name
	}
	section := config.Section(title)
	p := section.KeysHash()
	maps.Copy(p, credentials.Section(name).KeysHash())
	if services := p["services"]; services != "" {
		if section, err = config.GetSection("services " + services); err != nil {
			return nil, fmt.Errorf("AWS profile '%s': %w", name, err)
		}
	}
	for _, line := range section.Key("s3").NestedValues() {
		if key, value, _ := strings.Cut(line, "="); strings.TrimSpace(key) == "endpoint_url" {
			p["endpoint_url"] = strings.TrimSpace(value)
		}
	}
	return p, nil
}

// readFile parses the file that a variable names, or else the one in ~/.aws. A service may have no
// access to that folder.
func readFile(variable, name string) (*ini.File, error) {
	path := os.Getenv(variable)
	if home, err := os.UserHomeDir(); path == "" && err == nil {
		path = filepath.Join(home, ".aws", name)
	}
	data, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) && os.Getenv(variable) != "" {
		return nil, fmt.Errorf("%s: %w", variable, err)
	}
	f, err := ini.LoadSources(ini.LoadOptions{AllowNestedValues: true}, data)
	if err != nil { // it quotes the line, which may hold a key
		return nil, fmt.Errorf("%s is malformed, so the address of the store is unknown", path)
	}
	return f, nil
}
