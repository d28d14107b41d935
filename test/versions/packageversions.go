package main

import (
	"context"
	"strings"
)

// version returns the upstream version of a package on h1.
func (s *scenario) version(ctx context.Context, pack string) (string, error) {
	text, err := s.Host("h1").Exec(ctx, "dpkg-query", "-W", "-f", "${source:Upstream-Version}", pack)
	version, _, _ := strings.Cut(text, "+") // as in 10.0.7+ds
	return version, err
}

// row describes the hosts as they are now.
func (s *scenario) row(ctx context.Context) (r row, err error) {
	r.hosts = s.title
	for pack, version := range map[string]*string{
		"qemu-system-x86": &r.qemu, "libvirt0": &r.libvirt, "ansible-core": &r.ansible,
	} {
		if *version, err = s.version(ctx, pack); err != nil {
			return r, err
		}
	}
	return r, nil
}
