package safetext

import (
	"regexp"
	"strings"
)

var (
	urlUser  = regexp.MustCompile(`(://)[^\s/?#"]*@`)
	urlQuery = regexp.MustCompile(`(://[^\s?"]*\?)[^\s"]*[^\s":;,.)]`)
)

// RedactURLs hides the credentials and the query string of every URL in text, because either can contain a secret.
func RedactURLs(text string) string {
	if !strings.Contains(text, "://") {
		return text
	}
	text = urlUser.ReplaceAllString(text, "${1}xxxxx@")
	return urlQuery.ReplaceAllString(text, "${1}xxxxx")
}
