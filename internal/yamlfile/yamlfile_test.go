package yamlfile

import (
	"fmt"
	"net/netip"
	"reflect"
	"runtime"
	"strings"
	"testing"
	"time"
)

type settings struct {
	Name    string
	Count   int                  `yaml:"count"`
	Size    uint8                `yaml:"size"`
	On      *bool                `yaml:"enabled"`
	Wait    time.Duration        `yaml:"wait"`
	List    []string             `yaml:"list"`
	Address Line[netip.Addr]     `yaml:"address"`
	Port    Line[int]            `yaml:"port"`
	Guests  map[string]*settings `yaml:"guests"`
}

var accepted = map[string]settings{
	"":                             {},
	"---\n# nothing\n---\nname: a": {Name: "a"},
	"name: a\n---\n":               {Name: "a"},
	`count: "12"`:                  {Count: 12},
	"count: 010":                   {Count: 10},
	"count: 0x10":                  {Count: 16},
	"count: 1_000":                 {Count: 1000},
	"count: 3.0":                   {Count: 3},
	`port: "80"`:                   {Port: Line[int]{80, 1}},
	`enabled: "True"`:              {On: new(true)},
	"wait: 0":                      {},
	"name: 1.10":                   {Name: "1.10"},
	"guests: {null: {count: 1}}":   {Guests: map[string]*settings{"null": {Count: 1}}},

	"guests: {a: &a {count: '1', name: x}, b: {<<: *a, name: y}}": {
		Guests: map[string]*settings{"a": {Count: 1, Name: "x"}, "b": {Count: 1, Name: "y"}},
	},
}

var refused = map[string]string{
	"name: a\n---\ncount: 1":             "line 2: a second YAML document",
	"name: a\n...\n---\n- b":             "a second YAML document",
	"name: a\n---\n[":                    "line 3",
	"name: a\nname: b":                   `line 2: key "name" is already defined in line 1`,
	"guests: {&k a: {}, *k : {}}":        `key "a" is already defined`,
	"cuont: 1\nlsit: []":                 "line 1: there is no key cuont",
	"counts: 1":                          "do you mean count?",
	"~: 1":                               "there is no key ~",
	"guests: {a: {<<: {naem: x}}}":       "there is no key naem",
	"guests: {a: {<<: 1}}":               "a must contain keys with values",
	"? [a]\n: 1":                         "a key must be a single value",
	"count: 2.5":                         `count must be a whole number, not "2.5"`,
	"size: 256":                          "size is out of range",
	"size: -1":                           "size is out of range",
	"enabled: maybe":                     "must be true or false",
	"wait: 30":                           "`30` is not a time",
	"list: [a, ~]":                       "list contains an empty item",
	"list: a":                            "list must contain a list, not a single value",
	"name: !vault abc":                   "the YAML tag !vault is not supported",
	"address: {a: b}":                    "address must contain a single value",
	"\naddress: 1.2.3":                   "line 2: ",
	"```yaml\nname: a\n```":              "line 1 is a Markdown code fence",
	"- a":                                "the file must contain keys with values, not a list",
	"guests: &g {a: {guests: *g}}":       "limit of 32 levels",
	`"\e[2J": 1`:                         "there is no key ?[2J",
	"name: *" + strings.Repeat("x", 1e4): "unknown anchor",
}

func TestDecode(t *testing.T) {
	for text, want := range accepted {
		var got settings
		if err := Decode([]byte(text), &got); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%q: got %+v, %v, want %+v", text, got, err, want)
		}
	}
	for text, want := range refused {
		err := Decode([]byte(text), new(settings))
		if err == nil || !strings.Contains(err.Error(), want) || len(err.Error()) > maxError {
			t.Errorf("%.80q: got %.200v, want a short error that contains %q", text, err, want)
		}
	}
}

func TestDottedKey(t *testing.T) {
	var file struct {
		Heartbeat struct{ Timeout int }
		Managers  map[string]int
		Port      int
	}
	for key, hint := range map[string]string{
		"heartbeat.timeout": "; write timeout on an indented line below heartbeat",
		"managers.h1":       "; write h1 on an indented line below managers",
		"heartbeat.":        "; do you mean heartbeat?",
		"port.number":       "",
		"unknown.timeout":   "",
	} {
		err := Decode([]byte(key+": 1"), &file)
		if want := "there is no key " + key + hint; err == nil || !strings.HasSuffix(err.Error(), want) {
			t.Errorf("got %v, want an error that ends with %q", err, want)
		}
	}
}

func repeat(n int, format string) string {
	var text strings.Builder
	for i := range n {
		fmt.Fprintf(&text, format, i)
	}
	return text.String()
}

func TestLimits(t *testing.T) {
	laughs := "guests:\n  g0: &g0 {name: x}\n"
	for i := range 7 {
		laughs += fmt.Sprintf("  g%d: &g%[1]d {guests: {%s}}\n", i+1, repeat(9, "k%d: *g"+fmt.Sprint(i)+", "))
	}
	for name, c := range map[string]struct{ text, want string }{
		"a repeated key": {"guests:\n" + strings.Repeat("  a:\n", 5000), "only once"},
		"an aliased list": {"list: &l [" + repeat(50_000, "g%d,") + "]\nguests:\n" + repeat(3000,
			"  g%d: {list: *l}\n"), "limit of 500000 values"},
		"an aliased text": {"name: &t " + strings.Repeat("x", 1<<20) + "\nlist: [" + strings.Repeat("*t,",
			5000) + "]", "limit of 500000 values"},
		"nested aliases":         {laughs, "limit of 500000 values"},
		"300,000 names":          {"guests:\n" + repeat(300_000, "  g%d:\n"), "limit of 200000 keys"},
		"150,000 names":          {"guests:\n" + repeat(150_000, "  g%d:\n"), "150000 entries, and the limit is 10000"},
		"a dense list":           {"list: [" + strings.Repeat("a,", 2_000_000) + "]", "limit of 200000 keys"},
		"a dense mapping":        {"guests: {" + strings.Repeat("a,", MaxEntries-10) + "}", "the limit is 10000"},
		"many documents":         {strings.Repeat("---\n", 1_000_000), "limit of 200000 keys"},
		"deep nesting":           {strings.Repeat("[", 5000) + strings.Repeat("]", 5000), "limit of 32 levels"},
		"many unknown keys":      {repeat(MaxKeys, "k%d: 1\n"), "there is no key k0"},
		"a very long key":        {"? " + strings.Repeat("x", 3<<20) + "\n: 1", "there is no key xxx"},
		"a file above the limit": {strings.Repeat("#", MaxSize+1), "limit of 4 MiB"},
	} {
		text := []byte(c.text)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		err := Decode(text, new(settings))
		runtime.ReadMemStats(&after)
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %.200v, want an error that contains %q", name, err, c.want)
		}
		if got := (after.TotalAlloc - before.TotalAlloc) >> 20; got > 150 {
			t.Errorf("%s: got %d MiB allocated, want at most 150", name, got)
		}
	}
}

func TestReadFileIsBounded(t *testing.T) {
	if _, err := ReadFile("/dev/zero"); err == nil || !strings.Contains(err.Error(), "limit of 4 MiB") {
		t.Errorf("got %v, want the size limit", err)
	}
}

func FuzzDecode(f *testing.F) {
	for text := range accepted {
		f.Add(text)
	}
	for text := range refused {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		err := Decode([]byte(text), new(settings))
		if err != nil && (len(err.Error()) > maxError || strings.ContainsAny(err.Error(), "\n\x1b")) {
			t.Errorf("got %q, want one short, printable line", err)
		}
	})
}

func TestDurationsInDays(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"30d": 720 * time.Hour, `" 1d12h"`: 36 * time.Hour, "1.5d": 0, "d": 0, "999999d": 0,
	} {
		var got struct{ Every time.Duration }
		err := Decode([]byte("every: "+text), &got)
		explained := err != nil && strings.Contains(err.Error(), "`"+text+"` is not a time")
		if got.Every != want || explained != (want == 0) {
			t.Errorf("%s: got %v and error %v, want %v", text, got.Every, err, want)
		}
	}
}
