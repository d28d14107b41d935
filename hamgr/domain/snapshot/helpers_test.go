package snapshot

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"uuid"

	"github.com/beevik/etree"
	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/qemuimg"
)

const (
	firstGenID = "43dc0cf8-809b-4adb-9bea-a9abb5f3d90e"
	vdaXML     = "<disk type='file'><driver type='qcow2'/><source file='DIR/vda.img'/><target dev='vda'/></disk>"
	vdbXML     = "<disk type='file'><driver type='qcow2'/><source file='DIR/vdb.img'/><target dev='vdb'/></disk>"
	guestXML   = "<domain type='test'><name>NAME</name><uuid>UUID</uuid><genid>" + firstGenID + "</genid>" +
		"<memory>1024</memory><os><type>hvm</type></os><devices>" + vdaXML + vdbXML + "</devices></domain>"

	activeMark = "<metadata><standby xmlns='urn:hamgr:standby:1' token='a' state='active'><original/></standby></metadata>"
)

// The data on a disk.
const (
	monday = 1 + iota
	tuesday
	friday
)

var (
	targets = []string{"vda", "vdb"}

	errInjected = errors.New("injected")
	errLibvirt  = libvirt.Error{Code: libvirt.ERR_OPERATION_FAILED, Message: "libvirt has failed"}
)

// bed is a guest in libvirt's test driver, with two real images that have Monday's data. It is off.
type bed struct {
	*testing.T
	driver
	host            *virt.Host
	conn            *libvirt.Connect // the owner's
	domain          *libvirt.Domain
	dir, name, uuid string
	log             strings.Builder

	calls  []string                // the replaceable calls so far
	before map[string]func() error // runs before such a call, and can make it fail
	failAt int                     // the call that returns errInjected, counted from 1
}

// newBed replaces text in guestXML, as strings.NewReplacer does.
func newBed(t *testing.T, edits ...string) *bed {
	host, err := virt.Open(t.Context(), "test:///default")
	check.Must(t, err)
	t.Cleanup(func() { host.Close() })
	b := &bed{T: t, host: host, dir: t.TempDir(), uuid: uuid.New().String(), before: map[string]func() error{}}
	b.name = "web-" + b.uuid[:8]
	host.Images.Own, host.Log = t.TempDir(), slog.New(slog.NewTextHandler(&b.log, nil))
	replace(t, &virt.DefinitionDir, filepath.Join(b.dir, "absent"))

	if emptyImage == "" {
		path := qemuimg.Create(t, t.TempDir(), "qemu-img create -q -f qcow2 -o cluster_size=512 disk.qcow2 64k")
		emptyImage = string(result(os.ReadFile(path)))
	}
	for _, target := range targets {
		b.put(target+".img", emptyImage)
		b.writeTo(target+".img", monday)
	}

	b.conn = result(libvirt.NewConnect("test:///default"))
	b.domain = result(b.conn.DomainDefineXML(b.xml(edits...)))
	t.Cleanup(func() {
		b.domain.Destroy()
		b.domain.UndefineFlags(libvirt.DOMAIN_UNDEFINE_SNAPSHOTS_METADATA)
		b.domain.Free()
		b.conn.Close()
	})
	b.installDriver()
	return b
}

// must and result panic, because the driver calls them outside the test's goroutine.
func must(err error) {
	if err != nil {
		panic(err)
	}
}

func result[T any](value T, err error) T {
	must(err)
	return value
}

func replace[T any](t *testing.T, variable *T, value T) {
	old := *variable
	*variable = value
	t.Cleanup(func() { *variable = old })
}

// intercept replaces a function whose last result is an error with f, and makes it subject to the bed's faults.
func intercept[F any](b *bed, name string, variable *F, f F) {
	signature := reflect.TypeFor[F]()
	replace(b.T, variable, reflect.MakeFunc(signature, func(args []reflect.Value) (results []reflect.Value) {
		var err error
		if b.calls = append(b.calls, name); len(b.calls) == b.failAt {
			err = errInjected
		} else if hook := b.before[name]; hook != nil {
			err = hook()
		}
		if err == nil {
			return reflect.ValueOf(f).Call(args)
		}
		for i := range signature.NumOut() - 1 {
			results = append(results, reflect.Zero(signature.Out(i)))
		}
		return append(results, reflect.ValueOf(&err).Elem())
	}).Interface().(F))
}

// failEachCall repeats an action for a new guest, and makes one more of its calls succeed each time. The action must
// report the call that fails. afterwards may be nil.
func failEachCall(t *testing.T, prepare func(*testing.T) (b *bed, action func() error), afterwards func(*bed)) {
	for n, more := 1, true; more; n++ {
		more = false
		t.Run(fmt.Sprint("call ", n), func(t *testing.T) {
			b, action := prepare(t)
			b.calls, b.failAt = nil, n
			err := action()
			if b.failAt = 0; len(b.calls) < n {
				if n == 1 {
					t.Error("the action has made no call")
				}
				return
			}
			more = true
			if !strings.Contains(fmt.Sprint(err, b.log.String()), errInjected.Error()) {
				t.Errorf("got %v, want the failure of %s", err, b.calls[n-1])
			}
			if afterwards != nil {
				afterwards(b)
			}
		})
	}
}

func (b *bed) expand(text string) string {
	return strings.NewReplacer("NAME", b.name, "UUID", b.uuid, "DIR", b.dir, "OWN", b.host.Images.Own).Replace(text)
}

func (b *bed) xml(edits ...string) string {
	return b.expand(strings.NewReplacer(edits...).Replace(guestXML))
}

// with is the edit that adds devices to guestXML.
func with(devices string) []string { return []string{"</devices>", devices + "</devices>"} }

func (b *bed) path(file string) string { return filepath.Join(b.dir, file) }

func (b *bed) put(file, content string) { must(os.WriteFile(b.path(file), []byte(content), 0o644)) }

// files returns the content of the guest's files, by name.
func (b *bed) files() map[string]string {
	files := map[string]string{}
	for _, entry := range result(os.ReadDir(b.dir)) {
		if entry.Type().IsRegular() {
			files[entry.Name()] = string(result(os.ReadFile(b.path(entry.Name()))))
		}
	}
	return files
}

type toolResult struct {
	output string
	files  map[string]string
}

// Hundreds of guests go through the same few states, so QEMU's tools run only once for each.
var (
	emptyImage  string
	toolResults = map[string]toolResult{}
)

// tool runs one of QEMU's tools in the guest's directory.
func (b *bed) tool(command ...string) string {
	before := b.files()
	key := fmt.Sprint(command, before)
	r, known := toolResults[key]
	if !known {
		cmd := exec.CommandContext(b.Context(), command[0], command[1:]...)
		cmd.Dir = b.dir
		output, err := cmd.CombinedOutput()
		if err != nil {
			panic(fmt.Sprintf("%s: %s: %v: %s", b.Name(), command, err, output))
		}
		r = toolResult{string(output), b.files()}
		toolResults[key] = r
		return r.output
	}
	for file, content := range r.files {
		if content != before[file] {
			b.put(file, content)
		}
	}
	return r.output
}

func (b *bed) writeTo(file string, data int) {
	b.tool("qemu-io", "-t", "unsafe", "-c", fmt.Sprintf("write -P %d 0 512", data), file)
}

// write is the guest writing to both disks.
func (b *bed) write(data int) {
	for _, target := range targets {
		b.writeTo(b.top(target), data)
	}
}

func (b *bed) wantIn(file string, data int) {
	b.Helper()
	got, want := b.tool("qemu-io", "-r", "-c", "read -v 0 1", file), fmt.Sprintf("00000000:  %02x", data)
	if !strings.HasPrefix(got, want) {
		b.Errorf("%s: got %.13q, want %q", file, got, want)
	}
}

func (b *bed) wantData(data int) {
	b.Helper()
	for _, target := range targets {
		b.wantIn(b.top(target), data)
	}
}

func (b *bed) wantFiles(want ...string) {
	b.Helper()
	if got := slices.Sorted(maps.Keys(b.files())); !slices.Equal(got, want) {
		b.Errorf("got the files %s, want %s", got, want)
	}
}

func (b *bed) wantMode(file string, want os.FileMode) {
	b.Helper()
	if got := result(os.Stat(b.path(file))).Mode(); got != want {
		b.Errorf("%s: got %s, want %s", file, got, want)
	}
}

func (b *bed) wantError(err error, want string) {
	b.Helper()
	if want = b.expand(want); err == nil || !strings.Contains(err.Error(), want) {
		b.Errorf("got %v, want an error with %q", err, want)
	}
}

func (b *bed) info() virt.Info { return result(virt.InspectDomain(b.domain)) }

func (b *bed) wantState(want string) {
	b.Helper()
	if got := b.info().State; got != want {
		b.Errorf("the guest is %s, want %s", got, want)
	}
}

func (b *bed) definition() guestxml.Tree {
	return result(guestxml.ReadTree(result(b.domain.GetXMLDesc(libvirt.DOMAIN_XML_INACTIVE))))
}

func (b *bed) define(xml string) { must(virt.DefineXML(b.conn, xml)) }

func sourceOf(domain *etree.Element, target string) *etree.Element {
	return domain.FindElement("devices/disk/target[@dev='" + target + "']/../source")
}

func fileOf(source *etree.Element) string { return filepath.Base(source.SelectAttrValue("file", "")) }

// top returns the file to which the guest writes a disk's data.
func (b *bed) top(target string) string { return fileOf(sourceOf(b.definition().Element, target)) }

func (b *bed) start() {
	must(b.domain.Create())
	b.pid++
}

func (b *bed) stop() {
	if result(b.domain.IsActive()) {
		must(b.domain.Destroy())
	}
}

func (b *bed) startIf(running bool) {
	if running {
		b.start()
	}
}

// take is virsh snapshot-create-as.
func (b *bed) take(name string, external bool) {
	var flags libvirt.DomainSnapshotCreateFlags
	if external {
		flags = libvirt.DOMAIN_SNAPSHOT_CREATE_DISK_ONLY | libvirt.DOMAIN_SNAPSHOT_CREATE_ATOMIC
	}
	text := "<domainsnapshot><name>" + name + "</name><description>about " + name + "</description></domainsnapshot>"
	must(result(b.create(b.domain, text, flags)).Free())
	b.unflushed = false
}

// takeWithMemoryFile takes an external snapshot with the memory of a running guest, as only other tools do.
func (b *bed) takeWithMemoryFile(name string) {
	b.take(name, true)
	b.put("memory", "pages")
	s := b.forget(name)
	s.SelectElement("state").SetText("running")
	s.SelectElement("memory").CreateAttr("snapshot", "external")
	s.SelectElement("memory").CreateAttr("file", b.path("memory"))
	b.redefine(s, libvirt.DOMAIN_SNAPSHOT_CREATE_CURRENT)
}

func treeOf(s *libvirt.DomainSnapshot) guestxml.Tree {
	return result(guestxml.ReadTree(result(s.GetXMLDesc(0))))
}

func (b *bed) metadata(name string) guestxml.Tree {
	s := result(b.domain.SnapshotLookupByName(name, 0))
	defer s.Free()
	return treeOf(s)
}

// forget is virsh snapshot-delete --metadata. It returns the metadata.
func (b *bed) forget(name string) guestxml.Tree {
	s := result(b.domain.SnapshotLookupByName(name, 0))
	defer s.Free()
	t := treeOf(s)
	must(s.Delete(0))
	return t
}

func (b *bed) redefine(s guestxml.Tree, flags libvirt.DomainSnapshotCreateFlags) {
	must(result(b.domain.CreateSnapshotXML(s.String(), libvirt.DOMAIN_SNAPSHOT_CREATE_REDEFINE|flags)).Free())
}

// editMetadata replaces the first occurrence of a text in a snapshot's XML.
func (b *bed) editMetadata(name, from, to string) {
	text := strings.ReplaceAll(b.metadata(name).String(), `"`, "'")
	if !strings.Contains(text, b.expand(from)) {
		b.Fatalf("%s lacks %s", text, from)
	}
	b.redefine(result(guestxml.ReadTree(strings.Replace(text, b.expand(from), b.expand(to), 1))), 0)
}

// setNextDefinition gives a snapshot the definition that the guest would have had at its next start.
func (b *bed) setNextDefinition(name string, edits ...string) {
	next := strings.NewReplacer("<domain ", "<inactiveDomain ", "</domain>", "</inactiveDomain>").Replace(b.xml(edits...))
	b.editMetadata(name, "</domain>", "</domain>"+next)
}

func (b *bed) list() []apiv1.GuestSnapshot { return result(List(b.Context(), b.host, b.name, b.uuid)) }

// wantSnapshots compares the names, in which * marks the current snapshot and ! one that is partly deleted.
func (b *bed) wantSnapshots(want ...string) {
	b.Helper()
	var got []string
	for _, s := range b.list() {
		got = append(got, s.Name+map[bool]string{true: "*"}[s.Current]+map[bool]string{true: "!"}[s.PartlyDeleted])
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		b.Errorf("got the snapshots %s, want %s", got, want)
	}
}

// change returns a Change of an existing snapshot, or else of a new internal one.
func (b *bed) change(name string) Change {
	c := Change{Host: b.host, Guest: b.name, UUID: b.uuid, Progress: func(_, _ uint64) {}}
	c.Snapshot.Name = name
	for _, s := range b.list() {
		if s.Name == name {
			c.Snapshot = s
		}
	}
	return c
}

func (b *bed) note() *image.Revert { return result(image.PendingRevert(b.host, b.name)) }

// wantRecorded checks whether the record of the guest's newest images names the present ones.
func (b *bed) wantRecorded(want bool) {
	b.Helper()
	var record []byte
	for _, path := range result(filepath.Glob(filepath.Join(b.host.Images.Own, "newest", "*"))) {
		record = result(os.ReadFile(path))
	}
	for _, target := range targets {
		if strings.Contains(string(record), b.path(b.top(target))+`"`) != want {
			b.Errorf("got the record %s, want it to name %s: %t", record, b.top(target), want)
		}
	}
}

// breakRecords makes the records in a directory of disk_dir unreadable.
func (b *bed) breakRecords(dir string) error {
	dir = filepath.Join(b.host.Images.Own, dir)
	must(errors.Join(os.RemoveAll(dir), os.WriteFile(dir, nil, 0o600)))
	return nil
}

// recordOwn records the guest's images as its own, after edit has seen each.
func (b *bed) recordOwn(edit func(*image.Own)) {
	var r image.OwnRecord
	for _, target := range targets {
		path := b.path(target + ".img")
		o := image.Own{Target: target, Path: path, Source: path, Name: path, Format: "qcow2"}
		edit(&o)
		r.Images = append(r.Images, o)
	}
	must(durable.Record[image.OwnRecord](filepath.Join(b.host.Images.Own, "own", b.uuid)).Store(r))
}

func setAside(o *image.Own) {
	o.Aside, o.IsAside = o.Path+".hamgr-base", true
	must(os.Rename(o.Path, o.Aside))
}
