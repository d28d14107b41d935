package poolmarker

import (
	"regexp"
	"testing"
)

func TestImageName(t *testing.T) {
	for name, c := range map[string]struct{ id, pattern string }{
		"unmarked pool": {pattern: `^vda\.[A-Z2-7]{10}\.raw\.later$`},
		"marked pool":   {id: "AAAAAAAA", pattern: `^vda\.AAAAAAAA-[A-Z2-7]{10}\.raw\.later$`},
	} {
		t.Run(name, func(t *testing.T) {
			image := ImageName("vda.raw.later", c.id)
			if !regexp.MustCompile(c.pattern).MatchString(image) {
				t.Errorf("got %s, want a name like %s", image, c.pattern)
			}
			if got := IDOf("/pool/" + image); got != c.id {
				t.Errorf("got the ID %q from %s, want %q", got, image, c.id)
			}
		})
	}
}
