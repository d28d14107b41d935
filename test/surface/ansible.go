package main

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"gopkg.in/yaml.v3"
)

// ansible lists the playbooks and roles of the collection, the variables that its roles document, and those that anything
// in it reads from the inventory or the command line.
func (l *list) ansible() error {
	v := variables{read: map[string]bool{}, set: map[string]bool{}}
	root := filepath.Join(l.dir, "ansible")
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || !slices.Contains([]string{".yml", ".j2"}, filepath.Ext(path)) {
			return err
		}
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		name, _ := filepath.Rel(root, path)
		part := strings.Split(name, "/")
		if filepath.Ext(path) == ".j2" {
			v.expression(strings.Join(braces.FindAllString(string(text), -1), " "))
			return nil
		}
		var doc yaml.Node
		if err := yaml.Unmarshal(text, &doc); err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		switch {
		case part[0] == "playbooks":
			l.add("ansible playbook %s", strings.TrimSuffix(part[1], ".yml"))
			v.tasks(&doc, "")
		case part[0] == "examples":
			v.inventory(&doc)
		case part[0] == "roles" && part[2] == "tasks":
			v.tasks(&doc, "")
		case part[0] == "roles" && part[2] == "defaults":
			v.tasks(&doc, "")
			each(doc.Content[0], func(key string, value *yaml.Node) {
				l.add("ansible role %s default of %s: %s", part[1], key, strings.TrimPrefix(value.ShortTag(), "!!"))
			})
		case part[0] == "roles" && part[3] == "argument_specs.yml":
			return l.arguments(part[1], text)
		}
		return nil
	})
	for name := range v.read {
		if !v.set[name] {
			l.add("ansible variable %s", name)
		}
	}
	return err
}

func (l *list) arguments(role string, text []byte) error {
	var specs struct {
		Entries map[string]struct {
			Options map[string]struct {
				Type     string
				Required bool
			}
		} `yaml:"argument_specs"`
	}
	err := yaml.Unmarshal(text, &specs)
	for entry, s := range specs.Entries {
		l.add("ansible role %s tasks_from %s", role, entry)
		for name, o := range s.Options {
			l.add("ansible role %s tasks_from %s, %s: %s", role, entry, name, o.Type)
		}
	}
	return err
}

// variables holds the names that a collection's expressions read, and those that its tasks set.
type variables struct{ read, set map[string]bool }

var (
	braces = regexp.MustCompile(`(?s)\{\{.*?\}\}|\{%.*?%\}`)
	// other matches the parts of an expression that are not variables: strings, attributes, filters, tests, functions
	// and their arguments.
	other = regexp.MustCompile(`'[^']*'|"[^"]*"|[.|]\s*\w+|\bis\s+(not\s+)?\w+|\w+\s*\(|\w+=`)
	name  = regexp.MustCompile(`\b[a-z]\w*`)
	// given lists Jinja's keywords, and the variables that Ansible itself provides.
	given = regexp.MustCompile(`^(if|else|elif|endif|for|endfor|in|not|and|or|true|false|item|groups|hostvars|inventory_.*|ansible_(facts|check_mode|play_hosts|failed_result|managed))$`)
	// conditions are keys whose values are expressions without braces.
	conditions = []string{"when", "that", "until", "failed_when", "changed_when"}
)

func (v variables) expression(text string) {
	for _, word := range name.FindAllString(other.ReplaceAllString(text, " "), -1) {
		if !given.MatchString(word) {
			v.read[word] = true
		}
	}
}

// tasks reads what is below a key.
func (v variables) tasks(n *yaml.Node, key string) {
	switch {
	case n.Kind == yaml.ScalarNode && slices.Contains(conditions, key):
		v.expression(n.Value)
	case n.Kind == yaml.ScalarNode:
		v.expression(strings.Join(braces.FindAllString(n.Value, -1), " "))
	case n.Kind == yaml.MappingNode:
		each(n, func(inner string, value *yaml.Node) {
			switch inner {
			case "register":
				v.set[value.Value] = true
			case "vars", "ansible.builtin.set_fact":
				each(value, func(name string, _ *yaml.Node) { v.set[name] = true })
			}
			v.tasks(value, inner)
		})
	default:
		for _, inner := range n.Content {
			v.tasks(inner, key)
		}
	}
}

// inventory reads the variables of hosts and groups.
func (v variables) inventory(n *yaml.Node) {
	each(n, func(key string, value *yaml.Node) {
		switch key {
		case "vars":
			each(value, func(name string, _ *yaml.Node) { v.read[name] = true })
		case "hosts":
			each(value, func(_ string, host *yaml.Node) {
				each(host, func(name string, _ *yaml.Node) { v.read[name] = true })
			})
		default:
			v.inventory(value)
		}
	})
}

// each calls f for the pairs of a mapping, or of the one in a document.
func each(n *yaml.Node, f func(key string, value *yaml.Node)) {
	if n.Kind == yaml.DocumentNode {
		n = n.Content[0]
	}
	for i := 0; n.Kind == yaml.MappingNode && i < len(n.Content); i += 2 {
		f(n.Content[i].Value, n.Content[i+1])
	}
}
