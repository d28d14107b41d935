package guestxml

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/beevik/etree"
)

// Access is one way in which a definition lets libvirt or QEMU use the host's files, devices or privileges.
type Access struct {
	What string // the element that grants it
	// ReadOnlyFile is set if the access consists of reading this one file.
	ReadOnlyFile string
}

var (
	packagedEmulator = regexp.MustCompile(`^/usr/(local/)?(bin|libexec)/(qemu-system-\w+|qemu-kvm|kvm)(-spice)?$`)
	// globalProperty matches a boolean or numeric device property, such as those that hamgr tune sets with -global.
	globalProperty = regexp.MustCompile(`^[\w-]+\.[\w-]+=(on|off|true|false|\d+)$`)
	libvirtSocket  = regexp.MustCompile(`^/(var/lib|run|var/run)/libvirt/qemu/(channel/|domain-)`)

	// Elements that give the guest a part of the host, whatever their attributes.
	hostElements = []string{"hostdev", "filesystem", "shmem", "script", "downscript", "bootloader", "lease"}
	// Elements whose text is a path, and attributes whose value is one. libvirt accepts some relative paths.
	pathElements   = []string{"emulator", "loader", "nvram", "kernel", "initrd", "shim", "dtb", "table", "path"}
	pathAttributes = []string{"file", "path", "dir", "socket", "template", "rendernode", "evdev"}
	// Elements that are never interpreted on the host.
	inertElements = []string{"/domain/metadata", "/domain/title", "/domain/description", "/domain/os/cmdline",
		"/domain/resource/partition"}
)

// HostAccess lists what the definition uses on the host, apart from the emulator and firmware of the distribution,
// the sockets and logs that libvirt manages, and the given files. Elements that this program does not know are
// listed if they contain a path.
func (t Tree) HostAccess(ignore ...string) []Access {
	w := accessWalker{ignore: ignore, guest: t.SelectElement("name").NotNil().Text()}
	for _, e := range t.ChildElements() {
		w.walk(e, false)
	}
	return w.found
}

type accessWalker struct {
	guest  string
	ignore []string
	found  []Access
}

// walk visits an element. readOnly says that it belongs to a read-only disk.
func (w *accessWalker) walk(e *etree.Element, readOnly bool) {
	namespaced := e.Space != "" || e.NamespaceURI() != ""
	switch {
	case namespaced && e.Tag == "commandline" && onlyGlobalProperties(e),
		namespaced && e.Tag == "override" && onlyLegacyOverrides(e):
		return
	case namespaced, w.isPrivileged(e):
		w.found = append(w.found, Access{What: oneLine(e)})
		return
	case slices.Contains(inertElements, e.GetPath()):
		return
	case e.Tag == "disk":
		readOnly = e.SelectElement("readonly") != nil || e.SelectAttrValue("device", "") == "cdrom"
	}
	for _, a := range e.Attr {
		if slices.Contains(pathAttributes, a.Key) || strings.HasPrefix(a.Value, "/") {
			// NVRAM templates and option ROMs are only read.
			w.addPath(e, a.Key, a.Value, readOnly || a.Key == "template" || e.Tag == "rom")
		}
	}
	if text := textOf(e); slices.Contains(pathElements, e.Tag) || strings.HasPrefix(text, "/") {
		w.addPath(e, "", text, isReadOnlyElement(e))
	}
	for _, child := range e.ChildElements() {
		w.walk(child, readOnly)
	}
}

func (w *accessWalker) isPrivileged(e *etree.Element) bool {
	kind, parent := e.SelectAttrValue("type", ""), e.Parent()
	switch e.Tag {
	case "seclabel":
		return kind != "dynamic" || e.SelectElement("baselabel") != nil
	case "interface":
		return kind == "hostdev"
	case "source": // a block device, a storage volume or a network disk
		isDisk := parent.Tag == "disk" || parent.Tag == "backingStore" || parent.Tag == "dataStore"
		nonFile := e.SelectAttr("dev") != nil || e.SelectAttr("pool") != nil || e.SelectAttr("protocol") != nil
		return (isDisk || parent.Tag == "nvram") && (nonFile || e.SelectElement("address") != nil)
	}
	return slices.Contains(hostElements, e.Tag)
}

func isReadOnlyElement(e *etree.Element) bool {
	if e.Tag == "loader" {
		return e.SelectAttrValue("readonly", "") == "yes" || e.SelectAttrValue("type", "rom") == "rom"
	}
	return slices.Contains([]string{"kernel", "initrd", "shim", "dtb", "table"}, e.Tag)
}

func (w *accessWalker) addPath(e *etree.Element, attribute, path string, readOnly bool) {
	if path == "" || slices.Contains(w.ignore, path) || w.isStandard(e, path, readOnly) {
		return
	}
	label := e.Tag
	if e.Tag == "source" {
		label = strings.TrimSpace(e.Parent().Tag + " " + targetOf(e.Parent()))
	} else if attribute != "" {
		label += " " + attribute
	}
	a := Access{What: label + ": " + path}
	if readOnly {
		a.What, a.ReadOnlyFile = a.What+" (read-only)", path
	}
	w.found = append(w.found, a)
}

// isStandard recognizes the paths that ordinary guests use.
func (w *accessWalker) isStandard(e *etree.Element, path string, readOnly bool) bool {
	parent := e.Parent()
	switch {
	case path != filepath.Clean(path):
		return false
	case e.Tag == "emulator":
		return packagedEmulator.MatchString(path)
	case parent.Tag == "rng":
		return slices.Contains([]string{"/dev/urandom", "/dev/random", "/dev/hwrng"}, path)
	case e.Tag == "log":
		return strings.HasPrefix(path, "/var/log/libvirt/qemu/"+w.guest+"-")
	case strings.HasPrefix(path, "/dev/pts/"): // libvirt allocates a new one
		return e.SelectAttrValue("type", "") == "pty" || parent.SelectAttrValue("type", "") == "pty"
	case libvirtSocket.MatchString(path): // libvirt generates a new one
		return parent.Tag == "channel" && parent.SelectAttrValue("type", "") == "unix" || parent.Tag == "graphics"
	}
	return readOnly && strings.HasPrefix(path, "/usr/share/")
}

// onlyGlobalProperties reports whether QEMU's additional arguments only set such device properties.
func onlyGlobalProperties(commandline *etree.Element) bool {
	args := values(commandline.SelectElements("arg"))
	if len(args) != len(commandline.ChildElements()) || len(args)%2 != 0 {
		return false
	}
	for pair := range slices.Chunk(args, 2) {
		if pair[0] != "-global" || !globalProperty.MatchString(pair[1]) {
			return false
		}
	}
	return true
}

// textOf returns an element's text. For an element that holds a path, libvirt includes the text of its children.
func textOf(e *etree.Element) string {
	var text strings.Builder
	for _, child := range e.Child {
		switch child := child.(type) {
		case *etree.CharData:
			text.WriteString(child.Data)
		case *etree.Element:
			if slices.Contains(pathElements, e.Tag) {
				text.WriteString(textOf(child))
			}
		}
	}
	return strings.TrimSpace(text.String())
}

// oneLine returns an element without the parts that libvirt adds to a running guest.
func oneLine(e *etree.Element) string {
	e = e.Copy()
	e.RemoveAttr("index")
	Put(e, "alias", nil) // removes that child
	return strings.Join(strings.Fields(Text(e)), " ")
}
