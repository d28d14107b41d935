# Makes the disk of a host that is a whole machine: the hosts' root file system with Debian's own kernel, and what boots it.
# $1 is a Debian mirror, $2 where to build, $3 the hosts' root file system. Packages are unpacked in memory:
# dpkg syncs each file, which takes minutes on a disk that is in use.
set -eu
out=$2 root=$3 ram=$2/ram
export DEBIAN_FRONTEND=noninteractive
mkdir -p "$ram"
mount -t tmpfs -o size=4G lab "$ram"
host=$ram/host
mkdir "$ram/upper" "$ram/work" "$host"
mount -t overlay lab -o "lowerdir=$root,upperdir=$ram/upper,workdir=$ram/work" "$host"
mount -t proc proc "$host/proc"
mkdir -p "$host/etc/initramfs-tools/conf.d"
echo MODULES=list > "$host/etc/initramfs-tools/conf.d/few"
printf 'virtio_pci\nvirtio_blk\next4\n' > "$host/etc/initramfs-tools/modules"
rm -f "$host"/usr/lib/modules/*
printf '#!/bin/sh\nexit 101\n' > "$host/usr/sbin/policy-rc.d"
chmod +x "$host/usr/sbin/policy-rc.d"
chroot "$host" apt-get install -y --no-install-recommends initramfs-tools zstd
chroot "$host" apt-get install -y --no-install-recommends linux-image-amd64 apparmor udev dbus libpam-systemd nftables
test -x "$host/usr/bin/qemu-img" || chroot "$host" apt-get install -y --no-install-recommends -t trixie-backports qemu-utils
chroot "$host" qemu-img create -q -u -f qcow2 -b /opt/machine/disk -F raw /tmp/empty.qcow2 12G
mv "$host/tmp/empty.qcow2" "$out/"
umount "$host/proc"
cp -L "$host"/boot/vmlinuz-* "$out/vmlinuz"
cp -L "$host"/boot/initrd.img-* "$out/initrd"
rm -rf "$host/opt/kernel" "$host/var/cache/apt" "$host/boot" "$host/usr/sbin/policy-rc.d"

# The lab's way in: whoever connects to the third network card says what to run.
cd "$host/etc/systemd/system"
cat > lab-link.service <<'UNIT'
[Unit]
DefaultDependencies=no
After=systemd-udev-trigger.service systemd-modules-load.service
Before=lab-shell.socket
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/bin/sh -c 'until ip link set eth2 up; do sleep 0.1; done; ip addr add 169.254.77.2/30 dev eth2'
UNIT
cat > lab-shell.socket <<'UNIT'
[Unit]
Requires=lab-link.service
After=lab-link.service
[Socket]
ListenStream=169.254.77.2:23
FreeBind=yes
Accept=yes
[Install]
WantedBy=multi-user.target
UNIT
cat > lab-shell@.service <<'UNIT'
[Service]
ExecStart=-/bin/sh -c 'read -r line; eval "$line"'
StandardInput=socket
StandardOutput=socket
StandardError=socket
KillMode=process
UNIT
cd "$host"
printf 'virtio_net\nkvm_amd\nvhost_net\n9pnet_virtio\n9p\n' > etc/modules-load.d/lab.conf
echo '/dev/vda / ext4 defaults 0 1' > etc/fstab
chroot . systemctl -q enable lab-shell.socket
chroot . systemctl -q set-default multi-user.target
chroot . systemctl -q mask apt-daily.timer apt-daily-upgrade.timer e2scrub_all.timer fstrim.timer dpkg-db-backup.timer \
  e2scrub_reap.service serial-getty@ttyS0.service systemd-timesyncd.service ssh.service
# Of the many profiles of AppArmor only those of libvirt are needed. To load the others takes a minute.
find etc/apparmor.d -maxdepth 1 -type f ! -name '*virt*' -delete
cd "$out"
truncate -s 12G disk
mke2fs -q -F -t ext4 -d "$host" disk
umount "$host" "$ram"
rmdir "$ram"
