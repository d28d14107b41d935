// Package runnotes collects the hosts, timeouts and loads with which a soak job runs, for the record of its result.
package runnotes

import (
	"errors"
	"fmt"
	"log"
	"os"
	"slices"
	"strings"
)

// Variable is the environment variable that names the file for the notes. If it is not set, they are discarded.
const Variable = "HAMGR_TEST_NOTES"

// Addf appends a note. Several processes may call it at once.
func Addf(format string, args ...any) {
	path := os.Getenv(Variable)
	if path == "" {
		return
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
	if err == nil {
		_, err = fmt.Fprintln(f, fmt.Sprintf(format, args...))
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		log.Print("add a note to the record: ", err)
	}
}

// AddTimeouts notes the timeouts in the text of a hamgr.yaml or an inventory.
func AddTimeouts(settings string) {
	var found []string
	for line := range strings.Lines(settings) {
		if strings.Contains(line, "heartbeat:") || strings.Contains(line, "timeout:") {
			found = append(found, strings.TrimSpace(line))
		}
	}
	if found == nil {
		found = []string{"the defaults"}
	}
	Addf("timeouts: %s", strings.Join(found, ", "))
}

// Read returns the distinct notes in a file, in their order.
func Read(path string) ([]string, error) {
	text, err := os.ReadFile(path)
	var notes []string
	for line := range strings.Lines(string(text)) {
		if note := strings.TrimSpace(line); note != "" && !slices.Contains(notes, note) {
			notes = append(notes, note)
		}
	}
	return notes, err
}
