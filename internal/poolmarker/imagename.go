package poolmarker

import (
	"crypto/rand"
	"path/filepath"
	"regexp"
	"strings"
)

// ImageName turns a name such as vda.raw into a unique one for the pool with an ID. The ID is "" for an unmarked pool.
func ImageName(name, id string) string {
	unique := rand.Text()[:10]
	if id != "" {
		unique = id + "-" + unique
	}
	return strings.Replace(name, ".", "."+unique+".", 1)
}

// idInImage matches the part of a name that ImageName inserts, and captures the pool's ID.
var idInImage = regexp.MustCompile(`\.([A-Z2-7]{8})-[A-Z2-7]{10}\.`)

// IDOf returns the ID of the pool in which an image was created, or "" if that pool had no marker.
func IDOf(image string) string {
	if match := idInImage.FindStringSubmatch(filepath.Base(image)); match != nil {
		return match[1]
	}
	return ""
}
