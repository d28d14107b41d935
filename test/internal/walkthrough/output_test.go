package main

import "testing"

func TestCheckOutput(t *testing.T) {
	const output = "web1   restored in 1.2s\nprogress\nhamgr join abcdef\nweb1 is protected: h1 -> h2\nat 10.77.0.1.\n"
	for name, c := range map[string]struct {
		shown []string
		want  bool
	}{
		"other numbers and columns": {[]string{"web1 restored   in 166 ms"}, true},
		"omitted lines":             {[]string{"progress", "web1 is protected: h1 -> h2"}, true},
		"shortened line":            {[]string{"hamgr join 54d4..."}, true},
		"other beginning":           {[]string{"hamgr leave ..."}, false},
		"unmarked shortening":       {[]string{"web1 is protected:"}, false},
		"other host":                {[]string{"web1 is protected: h1 -> h3"}, false},
		"same address":              {[]string{"at 10.77.0.1."}, true},
		"other address":             {[]string{"at 10.78.0.1."}, false},
		"other order":               {[]string{"hamgr join ...", "progress"}, false},
		"one line for two":          {[]string{"progress", "progress"}, false},
	} {
		t.Run(name, func(t *testing.T) {
			if err := checkOutput(output, c.shown); (err == nil) != c.want {
				t.Errorf("got the error %v, want a match: %v", err, c.want)
			}
		})
	}
}
