package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"strings"
)

// listed is a package in the output of "go list".
type listed struct {
	ImportPath, Name, Dir, Export string
	GoFiles                       []string
}

func (p listed) ours() bool { return strings.HasPrefix(p.ImportPath, module+"/") }

// packages runs "go list" in dir with the given arguments.
func packages(dir string, args ...string) (all []listed, err error) {
	args = append([]string{"list", tags, "-json=ImportPath,Name,Dir,GoFiles,Export"}, args...)
	out, err := command(dir, "go", args...)
	for in := json.NewDecoder(bytes.NewReader(out)); err == nil; {
		var p listed
		if err = in.Decode(&p); err == nil {
			all = append(all, p)
		}
	}
	if !errors.Is(err, io.EOF) {
		return nil, err
	}
	return all, nil
}
