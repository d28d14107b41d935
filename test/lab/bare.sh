# Builds the root file system of a Debian 13 host without QEMU and libvirt. Its /srv stands in for the Internet, with a
# package repository and a cloud image. $1 is a Debian mirror, $2 where to build, $3 the usual hosts' root file system.
set -eu
mirror=$1 host=$2 usual=$3 ram=$2/mnt
guest=$ram/guest repository=$host/srv/www/debian
export DEBIAN_FRONTEND=noninteractive

bootstrap() {
  packages=$1
  shift
  mmdebstrap --variant=minbase --include="systemd-sysv,dbus,libpam-systemd,iproute2,procps,$packages" \
    --keyring="$usual/usr/share/keyrings/debian-archive-keyring.gpg" --skip=cleanup/apt/lists \
    --aptopt='Acquire::Check-Valid-Until "false"' --dpkgopt=force-unsafe-io trixie "$@"
}

# offer adds packages to the repository, with everything that they need and recommend on one system. That system then
# uses only the repository, at the given address.
offer() {
  system=$1 address=$2
  shift 2
  chroot "$system" apt-get install -y --download-only "$@"
  mv "$system"/var/cache/apt/archives/*.deb "$repository"
  rm -r "$system"/var/lib/apt/lists/*
  echo "deb [trusted=yes] http://$address/debian ./" > "$system/etc/apt/sources.list"
  : > "$system/etc/resolv.conf"
}

# Without KVM, only the QEMU from backports can take checkpoints. The lab's client runs ssh and dnsmasq.
bootstrap apt-utils,ca-certificates,openssh-client,dnsmasq-base "$host" "deb $mirror trixie main" "deb $mirror trixie-backports main"
mkdir -p "$repository"
printf 'Package: src:qemu src:seabios\nPin: release n=trixie-backports\nPin-Priority: 500\n' > "$host/etc/apt/preferences.d/qemu"
offer "$host" 10.77.0.100 libvirt-daemon-system qemu-system-x86 swtpm swtpm-tools virtinst xorriso wget

# The hosts accept the lab's client as the server of the image.
printf '127.0.0.1 localhost\n10.77.0.100 cloud.debian.org\n' > "$host/etc/hosts"
chroot "$host" openssl req -x509 -newkey rsa:2048 -nodes -days 3650 -subj /CN=lab \
  -addext subjectAltName=DNS:cloud.debian.org -keyout /srv/key.pem -out /srv/certificate.pem
cp "$host/srv/certificate.pem" "$host/usr/local/share/ca-certificates/lab.crt"
chroot "$host" update-ca-certificates

# Like Debian's own image, the guest has cloud-init and netplan, but no guest agent.
mount -t tmpfs -o size=4G lab "$ram"
bootstrap udev,cloud-init,netplan.io,sudo,openssh-server,e2fsprogs,fdisk,initramfs-tools,zstd,linux-image-amd64,grub-pc-bin \
  "$guest" "deb $mirror trixie main"
offer "$guest" 10.78.0.100 qemu-guest-agent
chroot "$host" sh -c 'cd /srv/www/debian && apt-ftparchive packages . > Packages'
printf 'datasource_list: [NoCloud]\napt: {preserve_sources_list: true}\nlocale: false\n' > "$guest/etc/cloud/cloud.cfg.d/99-lab.cfg"
echo 'LABEL=cloud / ext4 defaults 0 1' > "$guest/etc/fstab"
chroot "$guest" systemctl -q enable systemd-networkd

mkdir "$ram/upper" "$ram/work" "$ram/tools"
mount -t overlay lab -o "lowerdir=$guest,upperdir=$ram/upper,workdir=$ram/work" "$ram/tools"
chroot "$ram/tools" sh -eu <<'END'
truncate -s 3G /disk
echo 'start=2048, bootable' | sfdisk -q /disk
printf 'set root=(hd0,1)\nlinux /vmlinuz root=LABEL=cloud ro console=ttyS0 mitigations=off\ninitrd /initrd.img\nboot\n' > /boot.cfg
grub-mkimage -O i386-pc -c /boot.cfg -p /boot/grub -o /core biosdisk part_msdos ext2 linux
dd if=/usr/lib/grub/i386-pc/boot.img of=/disk bs=440 count=1 conv=notrunc
dd if=/core of=/disk bs=512 seek=1 conv=notrunc
END
mke2fs -q -F -t ext4 -L cloud -d "$guest" -E offset=1048576 "$ram/tools/disk" 3071M

# The hosts must stay without qemu-img, so it is installed in a temporary layer above the usual hosts.
umount "$ram/tools"
mkdir "$ram/convert"
mv "$ram/upper/disk" "$ram/convert"
mount -t overlay lab -o "lowerdir=$usual,upperdir=$ram/convert,workdir=$ram/work" "$ram/tools"
chroot "$ram/tools" apt-get install -y --no-install-recommends -t trixie-backports qemu-utils
chroot "$ram/tools" qemu-img convert -O qcow2 /disk /image
install -D -m 644 "$ram/tools/image" "$host/srv/www/images/cloud/trixie/latest/debian-13-generic-amd64.qcow2"
umount "$ram/tools" "$ram"
