# Copies the Debian disk $1 to the raw image $2, in which a script starts the servers at the address $3. Under emulation,
# systemd and SSH logins would take most of each boot. A guest whose MAC address marks it as an application has the
# address $4, and runs only the workload.
set -eu
cd "$(mktemp -d)"

cat > init <<'END'
#!/bin/sh
export PATH=/usr/sbin:/usr/bin
mount -o remount,rw /
modprobe -abq $(cat /sys/bus/pci/devices/*/modalias /sys/bus/virtio/devices/*/modalias)
mkdir -p -m 1777 /dev/shm /run/postgresql
card=$(basename /sys/class/net/e*)
ip link set lo up
ip link set $card addrgenmode none
ip link set $card up
read mac < /sys/class/net/$card/address
case $mac in
*:03:??) address=$application partner="$database lladdr ${mac%:*:*}:02:${mac##*:}" ;;
*) address=$database partner="$application lladdr ${mac%:*:*}:03:${mac##*:}" ;;
esac
ip address add $address/24 dev $card
ip neighbour add $partner dev $card # ARP could find a guest of another variant.
echo $database database >> /etc/hosts

port=$(grep -l guest_agent /sys/class/virtio-ports/*/name | cut -d / -f 5)
qemu-ga --path /dev/$port &
[ $address = $database ] || exec /root/workload
/root/workload &
nginx
setpriv --reuid postgres --regid postgres --init-groups /usr/lib/postgresql/*/bin/postgres -D /etc/postgresql/*/main &
wait
END
chmod +x init

cat > grub.cfg <<END
linux /vmlinuz root=LABEL=debian ro console=tty0 console=ttyS0 mitigations=off quiet init=/root/init database=$3 application=$4
initrd /initrd.img
boot
END

qemu-img convert -O raw "$1" "$2"
sector=$(partx --noheadings --output START --nr 2 "$2")
debugfs -w -f - "$2?offset=$((sector * 512))" <<'END'
cd /root
write init init
write /opt/hamgr/bin/workload workload
cd /boot/grub
rm grub.cfg
write grub.cfg grub.cfg
END
