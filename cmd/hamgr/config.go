package main

import (
	"fmt"
	"net/url"
	"strings"

	"github.com/spf13/cobra"
	"gopkg.in/yaml.v3"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/cmd/internal/member"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/config"
)

func (a *app) config() *cobra.Command {
	var path string
	show := &cobra.Command{
		Use: "show", Short: "Print this host's effective configuration", Args: cobra.NoArgs,
		Long: `Print this host's effective configuration: the defaults, combined with the settings received from the
cluster and with the configuration file. The daemon uses older settings until you reload or restart it.

URLs are shown without their credentials, path and query, because these often contain secrets.`,
		Example:     "  hamgr config show\n  hamgr config show -o json",
		Annotations: map[string]string{"yaml": "yes"},
		RunE: func(cmd *cobra.Command, _ []string) error {
			if cmd.Flags().Changed("url") {
				return apiv1.Failure(apiv1.CodeBadRequest, "log in to that host and run the command there",
					"hamgr config show reads local files and cannot be used with --url")
			}
			cfg, err := config.Load(path, "")
			if err != nil {
				return err
			}
			text, settings, err := withoutSecrets(cfg)
			if err != nil {
				return fmt.Errorf("format the configuration: %w", err)
			}
			return a.Printf(settings, "%s", text)
		},
	}

	show.Flags().StringVar(&path, "config", config.DefaultPath, "configuration file")
	return command.Group(&cobra.Command{Use: "config", Short: "Show or reload this host's configuration"},
		show, member.Reload(a.App))
}

// withoutSecrets returns a configuration as YAML text and as a map, with all URLs redacted.
func withoutSecrets(cfg config.Config) (text string, settings map[string]any, err error) {
	var root yaml.Node
	if err := root.Encode(cfg); err != nil {
		return "", nil, err
	}
	redactURLs(&root)
	var out strings.Builder
	e := yaml.NewEncoder(&out)
	e.SetIndent(2)
	if err := e.Encode(&root); err != nil {
		return "", nil, err
	}
	err = root.Decode(&settings)
	return out.String(), settings, err
}

// redactURLs redacts the value of every key that is called url or ends in _url. The libvirt URI keeps its path.
func redactURLs(n *yaml.Node) {
	for i, child := range n.Content {
		key := ""
		if n.Kind == yaml.MappingNode && i%2 == 1 { // keys and values alternate
			key = n.Content[i-1].Value
		}
		switch {
		case key == "url" || strings.HasSuffix(key, "_url"):
			child.Value = redactURL(child.Value, false)
		case strings.HasSuffix(key, "_uri"):
			child.Value = redactURL(child.Value, true)
		}
		redactURLs(child)
	}
}

func redactURL(text string, keepPath bool) string {
	const hidden = "xxxxx"
	u, err := url.Parse(text)
	switch {
	case text == "":
		return ""
	case err != nil || !strings.Contains(text, "://"):
		return hidden
	}
	safe := url.URL{Scheme: u.Scheme, Host: u.Host, Path: u.Path}
	if u.User != nil {
		safe.User = url.User(hidden)
	}
	if !keepPath && len(u.Path) > 1 {
		safe.Path = "/" + hidden
	}
	if u.RawQuery != "" {
		safe.RawQuery = hidden
	}
	return safe.String()
}
