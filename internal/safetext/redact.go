package safetext

import (
	"regexp"
	"strings"
)

var (
	urlUser  = regexp.MustCompile(`(://)[^\s/?#"]*@`)
	urlQuery = regexp.MustCompile(`(://[^\s?"]*\?)[^\s"]*[^\s":;,.)]`)
	urlPath  = regexp.MustCompile(`(://[^\s/"]*/)[^\s"]*[^\s":;,.)]`)
)

// RedactURLs hides the credentials and the query string of every URL in text, because either can contain a secret.
func RedactURLs(text string) string {
	if !strings.Contains(text, "://") {
		return text
	}
	text = urlUser.ReplaceAllString(text, "${1}xxxxx@")
	return urlQuery.ReplaceAllString(text, "${1}xxxxx")
}

// RedactPaths is like RedactURLs, but also hides the paths. The secret of a webhook is in its path.
func RedactPaths(text string) string { return urlPath.ReplaceAllString(RedactURLs(text), "${1}xxxxx") }
