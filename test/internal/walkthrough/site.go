package main

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"os"

	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/netspace"
)

// guestAddress is the only address that the DHCP server offers.
const guestAddress = "10.78.0.210"

// omitDesktop keeps apt from installing recommended programs for desktops, which take most of the time.
const omitDesktop = `printf 'Package: qemu-system-gui virt-viewer gstreamer1.0-* va-driver-all
Pin: version *
Pin-Priority: -1
' > /etc/apt/preferences.d/desktop`

var hosts = []string{"h1", "h2", "h3"}

var dhcpServer = lab.Service{Name: "dnsmasq", Args: []string{
	"dnsmasq", "--no-daemon", "--port=0", "--interface=eth1", "--leasefile-ro", "--dhcp-ignore-clid",
	"--dhcp-range=" + guestAddress + "," + guestAddress,
}}

// site is what the page assumes: three empty hosts, a DHCP server, and a website to download from.
type site struct {
	lab *lab.Lab
	web http.Server
}

func startSite(ctx context.Context, logs string) (*site, error) {
	root, err := lab.PrepareBare(ctx, os.Stdout)
	if err != nil {
		return nil, err
	}
	if err := os.RemoveAll(logs); err != nil { // The hosts' disks from the previous run are not empty.
		return nil, err
	}

	s := &site{}
	s.lab, err = lab.Up(ctx, lab.Spec{
		Root: root, RunDir: logs, Hosts: len(hosts), Kind: lab.Stock, Bare: true, Progress: os.Stdout,
		Services: func(host string) []lab.Service {
			if host != "client" {
				return nil
			}
			return []lab.Service{dhcpServer}
		},
	})
	if err != nil {
		return nil, err
	}

	if err := netspace.Of(s.lab.Host("client").Pid(), func() error { return s.serve(root) }); err != nil {
		s.stop()
		return nil, fmt.Errorf("start the website: %w", err)
	}
	for _, host := range hosts {
		if _, err := s.lab.Host(host).Exec(ctx, "sh", "-c", omitDesktop); err != nil {
			s.stop()
			return nil, err
		}
	}
	return s, nil
}

// serve starts the website in the network namespace of the calling thread.
func (s *site) serve(root string) error {
	certificate, err := tls.LoadX509KeyPair(root+lab.BareCertificate, root+lab.BareKey)
	if err != nil {
		return err
	}
	s.web.Handler = http.FileServer(http.Dir(root + lab.BareWebsite))

	plain, err := net.Listen("tcp4", ":80")
	if err != nil {
		return err
	}
	go s.web.Serve(plain)

	secure, err := tls.Listen("tcp4", ":443", &tls.Config{Certificates: []tls.Certificate{certificate}})
	if err != nil {
		return err
	}
	go s.web.Serve(secure)
	return nil
}

func (s *site) stop() {
	s.web.Close()
	s.lab.Down()
}
