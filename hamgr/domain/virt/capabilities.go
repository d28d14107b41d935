package virt

import (
	"context"
	"fmt"
	"regexp"
	"strings"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"
)

// Capabilities returns libvirt's description of the host, as virsh capabilities prints it.
func Capabilities(c *libvirt.Connect) (caps libvirtxml.Caps, err error) {
	text, err := c.GetCapabilities()
	if err != nil {
		return caps, fmt.Errorf("read libvirt's capabilities: %w", withoutCodes(err))
	}
	if err := caps.Unmarshal(text); err != nil {
		return caps, fmt.Errorf("parse libvirt's capabilities: %w", err)
	}
	return caps, nil
}

// Version returns the version of libvirt's daemon, as major*1000000 + minor*1000 + release.
func (h *Host) Version(ctx context.Context) (uint32, error) {
	return Query(ctx, h, "get libvirt's version", (*libvirt.Connect).GetLibVersion)
}

// Emulator returns the path of libvirt's default QEMU for the host's architecture, with or without KVM.
func (h *Host) Emulator(ctx context.Context, kvm bool) (string, error) {
	domainType := "qemu"
	if kvm {
		domainType = "kvm"
	}
	return Query(ctx, h, "get the emulator", func(c *libvirt.Connect) (string, error) {
		return FindEmulator(c, "", "", "", domainType)
	})
}

// FindEmulator returns the path of a QEMU that supports the architecture, machine type and domain type. If path is set,
// only that program is considered. An empty argument selects libvirt's default. If there is no such QEMU, the error has
// the code ERR_INVALID_ARG.
func FindEmulator(c *libvirt.Connect, path, arch, machine, domainType string) (string, error) {
	text, err := c.GetDomainCapabilities(path, arch, machine, domainType, 0)
	if err != nil {
		return "", fmt.Errorf("libvirt has no emulator for guests of type %s: %w", domainType, withoutCodes(err))
	}
	var caps libvirtxml.DomainCaps
	if err := caps.Unmarshal(text); err != nil {
		return "", fmt.Errorf("parse libvirt's domain capabilities: %w", err)
	}
	return caps.Path, nil
}

// ConfDir is the directory with libvirt's configuration files.
const ConfDir = "/etc/libvirt"

// confStatement matches a comment or a setting in the syntax of libvirt's virconf.c. Its groups are the name and the
// value, which is a string in one of three kinds of quotes, a number, or a list that may span lines.
var confStatement = regexp.MustCompile(`^(?:#[^\r\n]*|([A-Za-z]\w*)[ \t]*=[ \t]*` +
	`("""(?s:.*?)"""|"[^"\r\n]*"|'[^'\r\n]*'|[-+]?[0-9]+|\[[^\]]*\]))`)

// ParseConf returns the settings in a libvirt configuration file, with their values still quoted. As in libvirt, the
// first setting of a name wins. Invalid lines are skipped, because a running libvirtd cannot be using them.
func ParseConf(text string) map[string]string {
	settings := map[string]string{}
	text = strings.TrimPrefix(text, "\ufeff")
	for {
		text = strings.TrimLeft(text, " \t\r\n;")
		if text == "" {
			return settings
		}
		match := confStatement.FindStringSubmatch(text)
		if match == nil {
			_, text, _ = strings.Cut(text, "\n")
			continue
		}
		if name, value := match[1], match[2]; name != "" && settings[name] == "" {
			settings[name] = value
		}
		text = text[len(match[0]):]
	}
}

// Unquote removes the quotes from a string value of ParseConf. It returns other values unchanged.
func Unquote(value string) string {
	for _, quote := range []string{`"""`, `"`, `'`} {
		if inner, ok := strings.CutPrefix(value, quote); ok {
			return strings.TrimSuffix(inner, quote)
		}
	}
	return value
}
