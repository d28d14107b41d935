package storageserver

// The hosts mount two shares, in which everybody may create files.
const (
	Trusting = "/srv/trusting" // has no_root_squash
	Squashed = "/srv/squashed" // has root_squash, the default of most servers

	Exports = "/srv/exports" // has the two directories on the client
)

// A stall that outlasts the lease costs the hosts their locks, so the lease is as long as Ganesha allows.
var nfs = server{
	process: "ganesha",
	start: `mkdir -m 777 ` + Exports + `/{trusting,squashed}
mkdir -p /var/lib/nfs/ganesha
ln -sf /proc/mounts /etc/mtab
cat >/etc/ganesha/ganesha.conf <<END
NFS_CORE_PARAM {
  Bind_Addr = ` + Address + `; Protocols = 4;
  Enable_UDP = false; Enable_NLM = false; Enable_RQUOTA = false; Allow_Set_Io_Flusher_Fail = true;
}
NFS_KRB5 { Active_krb5 = false; }
NFSv4 { Graceless = true; Lease_Lifetime = 120; Only_Numeric_Owners = true; }
EXPORT_DEFAULTS { Protocols = 4; SecType = sys; Access_Type = RW; Anonymous_Uid = 65534; Anonymous_Gid = 65534; }
EXPORT { Export_Id = 1; Path = ` + Exports + `/trusting; Pseudo = /trusting; Squash = none; FSAL { Name = VFS; } }
EXPORT { Export_Id = 2; Path = ` + Exports + `/squashed; Pseudo = /squashed; Squash = root; FSAL { Name = VFS; } }
END
ganesha.nfsd -p /run/ganesha.pid -L /var/log/lab/ganesha.log </dev/null >/dev/null 2>&1
await grep -q 'NFS SERVER INITIALIZED' /var/log/lab/ganesha.log`,

	// Ganesha answers a request for a directory delegation with an error that the kernel passes on to stat(2).
	connect: `modprobe -a nfs nfsv4
delegations=/sys/module/nfsv4/parameters/directory_delegations
test ! -e $delegations || echo N >$delegations
own=$(ip -4 -o addr show eth0 | awk '{sub("/.*", "", $4); print $4}')
for dir in ` + Trusting + ` ` + Squashed + `; do
  mkdir -p $dir
  mountpoint -q $dir || mount -i -t nfs4 -o vers=4.2,addr=` + Address + `,clientaddr=$own ` + Address +
		`:/${dir##*/} $dir
done`,
}
