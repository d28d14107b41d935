# Assembles a guest with the address $1 from this host's baresip, BIRD, keepalived and Samba. The guest runs the script $2
# when it has booted. It has only these programs and their libraries, so that it boots and syncs in seconds. The results
# are appliance.initrd and appliance.raw in /var/log/lab.
set -eu
cd "$(mktemp -d)"
mkdir -p initrd/dev initrd/root root/usr/bin root/usr/lib root/usr/lib64

cp /usr/bin/busybox initrd/
modules="failover net_failover virtio_net virtio_blk macvlan"
for module in $modules; do
  busybox xzcat "$(find /opt/kernel -name $module.ko.xz)" > initrd/$module.ko
done
cat > initrd/init <<END
#!/busybox sh
for module in $modules; do /busybox insmod \$module.ko; done
/busybox mount -t devtmpfs dev /dev
/busybox mount -t ext4 /dev/vda /root
exec /busybox switch_root /root /init
END
chmod +x initrd/init
(cd initrd && find . | busybox cpio -o -H newc) > /var/log/lab/appliance.initrd

cd root
ln -s usr/bin usr/lib usr/lib64 .
mkdir -p dev proc run tmp var/lib/samba/private var/log/samba var/cache/samba
programs="/usr/bin/baresip /usr/sbin/bird /usr/sbin/keepalived /usr/sbin/smbd"
for module in account aufile g711 menu; do programs="$programs /usr/lib/baresip/modules/$module.so"; done
libraries=$(ldd $programs | grep -o '/[^ ]* (' | tr -d ' (' | sed 's,^/lib,/usr/lib,' | sort -u)
cp -L --parents $programs $libraries /usr/bin/busybox /etc/passwd /etc/group /etc/keepalived/*.config-opts .
chroot . /usr/bin/busybox --install -s /usr/bin
echo 127.0.0.1 localhost > etc/hosts

cat > init <<END
#!/bin/sh
export PATH=/usr/sbin:/usr/bin HOME=/tmp
mount -t proc proc /proc
mount -t devtmpfs dev /dev
hostname localhost
echo 1 > /proc/sys/net/ipv6/conf/eth0/disable_ipv6
ip link set lo up
ip link set eth0 up
ip address add $1 dev eth0
$2
exec sleep 1d
END
chmod +x init
mke2fs -q -t ext4 -E lazy_itable_init=0 -d . /var/log/lab/appliance.raw 256M
