package image

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/qmp"
)

// This file translates a disk of a definition into QEMU's options, as libvirt does when it starts the guest.

type qemuOptions = map[string]any

// secretAdder passes the secret of a login to QEMU, and returns its ID there.
type secretAdder func(*libvirtxml.DomainDiskAuth) (id string, err error)

// blockOptions returns the arguments of blockdev-add that open a disk for reading, beside any writer.
func blockOptions(disk *libvirtxml.DomainDisk, secret secretAdder) (qemuOptions, error) {
	top := libvirtxml.DomainDiskBackingStore{
		Source: disk.Source, BackingStore: disk.BackingStore, Format: &libvirtxml.DomainDiskFormat{},
	}
	if disk.Driver != nil {
		top.Format.Type = disk.Driver.Type
	}
	options, err := layerOptions(&top, disk.Auth, secret)
	if err != nil {
		return nil, err
	}
	options["read-only"], options["force-share"] = true, true // The nodes below inherit both.
	return options, nil
}

func layerOptions(
	layer *libvirtxml.DomainDiskBackingStore, auth *libvirtxml.DomainDiskAuth, secret secretAdder,
) (qemuOptions, error) {
	file, err := sourceOptions(layer.Source, auth, secret)
	if err != nil {
		return nil, err
	}
	options := qemuOptions{"driver": cmp.Or(layer.Format.Type, "raw"), "file": file}
	switch below := layer.BackingStore; {
	case below == nil: // QEMU follows the image's header.
	case below.Format != nil:
		options["backing"], err = layerOptions(below, nil, secret)
	case layer.Format.Type == "qcow2": // An empty element ends the chain.
		options["backing"] = nil
	}
	return options, err
}

func sourceOptions(s *libvirtxml.DomainDiskSource, auth *libvirtxml.DomainDiskAuth, secret secretAdder) (qemuOptions, error) {
	switch {
	case s == nil || s.Slices != nil:
	case s.File != nil:
		return qemuOptions{"driver": "file", "filename": s.File.File, "locking": "off"}, nil
	case s.Block != nil:
		return qemuOptions{"driver": "host_device", "filename": s.Block.Dev, "locking": "off"}, nil
	case s.Network != nil && s.Network.TLS != "yes":
		return networkOptions(s.Network, cmp.Or(s.Network.Auth, auth), secret)
	}
	return nil, errOnlyRunning
}

var errOnlyRunning = errors.New("hamgr can read this kind of disk only while the guest runs")

func networkOptions(
	n *libvirtxml.DomainDiskSourceNetwork, auth *libvirtxml.DomainDiskAuth, secret secretAdder,
) (options qemuOptions, err error) {
	options = qemuOptions{"driver": n.Protocol}
	secretKey := "password-secret"
	switch {
	case n.Protocol == "nbd" && len(n.Hosts) == 1:
		host := n.Hosts[0]
		options["export"] = n.Name
		options["server"] = qemuOptions{"type": "inet", "host": host.Name, "port": cmp.Or(host.Port, "10809")}
		if host.Socket != "" {
			options["server"] = qemuOptions{"type": "unix", "path": host.Socket}
		}
	case n.Protocol == "iscsi" && len(n.Hosts) == 1:
		target, lun, _ := strings.Cut(n.Name, "/")
		options["transport"], options["target"] = "tcp", target
		options["portal"] = net.JoinHostPort(n.Hosts[0].Name, cmp.Or(n.Hosts[0].Port, "3260"))
		if options["lun"], err = strconv.Atoi(cmp.Or(lun, "0")); err != nil {
			return nil, fmt.Errorf("the LUN of %s: %w", n.Name, err)
		}
		if n.Initiator != nil && n.Initiator.IQN != nil {
			options["initiator-name"] = n.Initiator.IQN.Name
		}
	case n.Protocol == "rbd":
		secretKey = "key-secret"
		addCephOptions(options, n)
	default:
		return nil, errOnlyRunning
	}

	if auth != nil && auth.Secret != nil {
		options["user"] = auth.Username
		options[secretKey], err = secret(auth)
	}
	return options, err
}

// addCephOptions describes an image whose name is POOL/IMAGE or POOL/NAMESPACE/IMAGE.
func addCephOptions(options qemuOptions, n *libvirtxml.DomainDiskSourceNetwork) {
	pool, name, _ := strings.Cut(n.Name, "/")
	options["pool"], options["image"] = pool, name
	if namespace, inside, found := strings.Cut(name, "/"); found {
		options["namespace"], options["image"] = namespace, inside
	}
	if n.Config != nil {
		options["conf"] = n.Config.File
	}
	servers := []qemuOptions{}
	for _, host := range n.Hosts {
		servers = append(servers, qemuOptions{"host": host.Name, "port": cmp.Or(host.Port, "0")})
	}
	options["server"] = servers
}

// addSecret passes one of libvirt's secrets over the monitor, so that it appears on no command line.
func addSecret(ctx context.Context, h *virt.Host, monitor *qmp.Client, auth *libvirtxml.DomainDiskAuth) (string, error) {
	value, err := virt.Query(ctx, h, "read the secret of "+auth.Username, func(c *libvirt.Connect) ([]byte, error) {
		secret, err := findSecret(c, auth.Secret)
		if err != nil {
			return nil, err
		}
		defer secret.Free()
		return secret.GetValue(0)
	})
	if err != nil {
		return "", err
	}
	return passSecret(ctx, monitor, value)
}

func passSecret(ctx context.Context, monitor *qmp.Client, value []byte) (string, error) {
	id := "secret-" + rand.Text()
	return id, monitor.Execute(ctx, "object-add", qemuOptions{
		"qom-type": "secret", "id": id, "format": "base64", "data": base64.StdEncoding.EncodeToString(value),
	}, nil)
}

func findSecret(c *libvirt.Connect, s *libvirtxml.DomainDiskSecret) (*libvirt.Secret, error) {
	if s.UUID != "" {
		return c.LookupSecretByUUIDString(s.UUID)
	}
	usages := map[string]libvirt.SecretUsageType{"ceph": libvirt.SECRET_USAGE_TYPE_CEPH, "iscsi": libvirt.SECRET_USAGE_TYPE_ISCSI}
	return c.LookupSecretByUsage(usages[s.Type], s.Usage)
}
