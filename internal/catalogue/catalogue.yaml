# What chaos can do to a host. `do` and `undo` run there as root, in sh, with the variables
# of `each` and of script.go: $domain, $memory, $data, $disks, the devices $mgmt and $guest, and a
# directory $dir of its own. A fault that lasts is undone on the host itself, by a shell
# that was left there: no network is needed for that.
#
#   on     whose host it may be: of a guest's primary, of its backup, or another; or each of them, one after another;
#          or all for the same period; or in-turn, where each host recovers before the next one fails
#   limit  how much it may disturb a guest, by the host's role for that guest. The values are rows of
#          test/internal/availability, and the default for other hosts is "unrelated". A fault on all has one limit
#   group  selects it together with similar faults: transient; or detour and poor-link, which are drawn only on request
#   hosts  kinds it may be done to: stock, container, uml; all by default. What a
#          container or a stock host shares with its machine (clocks, disks) is not for them.
#   users  hamgr chaos does it to its users' hosts: too, or only, and the tests do not. There a transient unit of systemd's
#          does it and undoes it, and besides the above there are the host's $address and $second, and hamgr's $port
#   order  hamgr itself does it to the guest: move, or move now
#   needs  programs that must be there
#   lasts  from and to; longer times are drawn as often as short ones. Without it the
#          fault is over at once.
#   takes  how long the commands of `do` and `undo` may wait together, in addition to the 20 s that any fault has
#   power  the host loses its power after `do`, and gets it back before `undo`, which is
#          repeated until it succeeds
#   storage how the volumes with guests' disks or with hamgr's state fail: power-cut, eio, thin-full, stall or slow; or they die,
#          and are then repaired or replaced. If that can lose data silently, every guest is then moved to its replica,
#          and its disks are checked there
#   port   how the host's port on the guests' switch fails: down, silent, flapping or all-down; or it is poor
#   link   the round_trip, mbit, queue and loss (in percent) of a poor port
#   part   what fails while the host keeps running: disks, state or network
#   management  the port is on the management switch instead
#   symptom  the part only appears to fail, and keeps working for the guests
#   leave  how soon the guests must have left that part. The fault continues until then, and `lasts` begins afterwards
#   alone  a random schedule combines it with no other fault
#   pool   it is done to the storage pool /srv/pool, in which only the first guest has its disk
#   switch the lab's switch drops all of the host's frames; a script could not time this precisely enough
#   then   what the host does by itself after `do`: it `reboots`, or `is off` in the end, and
#          is booted when `lasts` is over
#   guest  it is done to one guest, not to all of the host
#   standby  on a backup host it hits the standby QEMU, which a guest in restart mode does not have
#   wish   the guest's user wants it: no answer is no outage meanwhile, and `undo` is done
#          where the guest is by then, until it succeeds
#   ends   what does not outlive it, of what is on that host: the running guest, the replica; or the guest's memory, if it boots again
#   with   one of these is done to the guest's primary meanwhile: it shows what the fault is about
#   seen   succeeds while a lasting fault is in force; of one that is over at once: prints
#          something else afterwards

- name: power-off
  what: the host loses power, nothing is flushed and nobody is told; then it boots
  on: [primary, backup, other]
  limit: {primary: primary-fails, backup: backup-fails}
  lasts: [2s, 10s]
  power: true
  ends: [guest, replica]

- name: power-off-everywhere
  what: all hosts lose their power, one after another, and boot, in any order
  on: [each]
  limit: {primary: several, backup: several, other: several}
  lasts: [4s, 10s]
  power: true
  ends: [guest, replica]

- name: boots-fail
  what: no guest can be booted on the host, as a file that all need is empty
  hosts: [stock, container]
  on: [backup]
  limit: {primary: unrelated, backup: unrelated}
  needs: [mount]
  lasts: [2s, 10s]
  with: [power-off, qemu-killed]
  do: touch $dir/empty && mount --bind $dir/empty /opt/hamgr/guest/vmlinuz
  undo: umount /opt/hamgr/guest/vmlinuz
  seen: test ! -s /opt/hamgr/guest/vmlinuz

- name: power-off-{when}-autostart
  what: "a guest's user has it start with its host, which loses power {when}; what has started there is ended"
  each:
    - {when: right-after, pause: "0"}
    - {when: after, pause: "2"}
  hosts: [stock]
  on: [primary]
  limit: {primary: primary-fails, backup: backup-fails}
  needs: [virsh]
  lasts: [2s, 10s]
  power: true
  ends: [guest, replica]
  do: virsh -q autostart $domain && sleep $pause
  undo: copies_ended

- name: reboot
  what: the host is rebooted cleanly
  hosts: [stock]
  users: too
  on: [primary, backup, other]
  limit: {primary: planned-move, backup: backup-fails}
  then: reboots
  do: systemctl --no-block reboot

- name: shutdown
  what: the host is shut down, as an administrator does; then it boots
  hosts: [stock]
  on: [primary, backup, other]
  limit: {primary: planned-move, backup: backup-fails}
  lasts: [2s, 10s]
  then: is off
  do: systemctl --no-block poweroff

- name: guest-suspended
  what: a guest's user suspends it, and resumes it
  on: [primary]
  limit: {primary: guest-stops}
  guest: true
  needs: [virsh]
  lasts: [500ms, 10s]
  wish: true
  do: | # again if it comes in a checkpoint: then virsh takes it for done
    for try in $(seq 20); do
      virsh -q suspend $domain; sleep 0.2
      ! suspended || return 0
    done
    virsh -q resume $domain; return 1
  undo: virsh -q resume $domain; sleep 0.2; virsh domstate $domain | grep -q running
  seen: suspended

- name: guest-sleeps
  what: a guest suspends itself to its memory, and is woken where it is
  hosts: [stock, container]
  on: [primary]
  limit: {primary: guest-stops}
  guest: true
  needs: [virsh, ledgerclient]
  lasts: [500ms, 10s]
  wish: true
  do: ask sleep && for try in $(seq 50); do ! sleeps || return 0; sleep 0.1; done; return 1
  undo: sleeps && virsh -q dompmwakeup $domain && sleep 0.2 && virsh domstate $domain | grep -q running
  seen: sleeps

- name: guest-panics-{crash}
  what: "a guest's kernel panics, and its on_crash is {crash}: it is as libvirt leaves it, and its user has it run again"
  each: # by what libvirt says of it then
    - {crash: restart, left: running}
    - {crash: coredump-restart, left: running}
    - {crash: destroy, left: shut off}
    - {crash: coredump-destroy, left: shut off}
    - {crash: preserve, left: 'crashed\|paused'} # hamgr pauses it, as QEMU does not stop at a panic while checkpoints are taken
  hosts: [stock, container]
  on: [primary]
  limit: {primary: guest-stops}
  guest: true
  needs: [virsh, ledgerclient]
  lasts: [3s, 10s]
  wish: true
  ends: [memory]
  do: ask state 15s && qemu pgrep -o >$dir/qemu && virsh -q set-lifecycle-action $domain crash $crash --live && { ask panic || true; }
  undo: as_it_crashed && run_again && rm $dir/qemu
  seen: test -e $dir/qemu && as_it_crashed

- name: guest-off-{starts}-start
  what: "a guest's user ends it, and starts it again with {starts} start"
  each:
    - {starts: virsh}
    - {starts: hamgr}
  hosts: [stock, container]
  on: [primary]
  limit: {primary: guest-stops}
  guest: true
  needs: [virsh]
  lasts: [500ms, 10s]
  wish: true
  ends: [memory]
  do: virsh -q destroy $domain && is_off
  undo: |
    told=$(hamgr status $domain -o json) || return 1
    ! echo "$told" | grep -q '"phase": "off"' || $starts start $domain
  seen: is_off

- name: power-off-while-guest-off
  what: a guest's user ends it, and then its host loses power; the user starts it again with hamgr start
  hosts: [stock, container]
  on: [primary]
  limit: {primary: several, backup: backup-fails}
  needs: [virsh]
  lasts: [2s, 10s]
  power: true
  ends: [guest, replica, memory]
  do: virsh -q destroy $domain && is_off && { status_says '"complete":' 50 || true; }

- name: guest-backed-up
  what: a guest is backed up from its replica, as a whole and then incrementally
  hosts: [stock, container]
  on: [primary, backup, other]
  limit: {primary: routine, backup: routine}
  guest: true
  lasts: [500ms, 3s]
  takes: 1m
  with: [power-off, qemu-killed, hamgr-killed, guest-off-virsh-start]
  do: touch $dir/backed-up && hamgr backup $domain /var/tmp/backups/$domain --since last
  undo: hamgr backup $domain /var/tmp/backups/$domain --since last; rm -rf $dir/backed-up /var/tmp/backups/$domain
  seen: test -e $dir/backed-up

- name: guest-rehearsed
  what: a guest's replica is rehearsed
  hosts: [stock, container]
  on: [primary, backup, other]
  limit: {primary: routine, backup: routine}
  guest: true
  lasts: [500ms, 3s]
  takes: 1m
  with: [power-off, qemu-killed, hamgr-killed]
  do: touch $dir/rehearsed && hamgr rehearse $domain
  undo: rm $dir/rehearsed
  seen: test -e $dir/rehearsed

- name: guest-balanced
  what: a guest gets this host as its home by hamgr apply, and hamgr balance moves it there
  hosts: [stock, container]
  on: [backup, other]
  limit: {primary: planned-move, backup: planned-move, other: planned-move}
  guest: true
  lasts: [500ms, 3s]
  takes: 80s
  ends: [replica]
  do: |
    touch $dir/balanced
    told=$(answer hamgr status $domain -o yaml) || return 1
    { echo "$told" | sed '/^    prefer:/d; s/ {}$//'; echo "    prefer: $(hostname)"; } | hamgr apply - && hamgr balance --yes --timeout 1m $domain
  undo: rm $dir/balanced
  seen: test -e $dir/balanced

- name: host-drained
  what: the host is drained, which seeds the disks first, and is then returned to service
  hosts: [stock, container]
  on: [primary, backup]
  limit: {primary: planned-move, backup: backup-fails}
  lasts: [500ms, 3s]
  takes: 80s
  ends: [replica]
  do: touch $dir/drained && { hamgr drain --yes --timeout 12s || true; } # a slow drain is cancelled
  undo: hamgr undrain; rm $dir/drained
  seen: test -e $dir/drained

- name: settings-broken
  what: hamgr's settings have a mistake, and it is restarted meanwhile
  hosts: [stock]
  on: [primary, backup, other]
  limit: {primary: daemon-down, backup: backup-fails}
  needs: [mount]
  lasts: [2s, 10s]
  ends: [replica]
  do: |
    { cat /etc/hamgr/hamgr.yaml; echo "epcoh: 25ms"; } >$dir/settings
    mount --bind $dir/settings /etc/hamgr/hamgr.yaml && systemctl --no-block restart hamgr
  undo: umount /etc/hamgr/hamgr.yaml && { systemctl -q is-active hamgr || systemctl --no-block restart hamgr; }
  seen: grep -q epcoh /etc/hamgr/hamgr.yaml

- name: address-changed
  what: the host has another address on the management network, as a DHCP server may give it, and gets its own back
  hosts: [stock, container]
  on: [primary, backup, other]
  limit: {primary: primary-cut-off, backup: backup-fails}
  needs: [ip]
  lasts: [500ms, 10s]
  do: |
    own=$(ip -4 -o addr show dev $mgmt | sed 's/.* inet //; s/ .*//; q')
    echo $own >$dir/own && readdress $own $(another $own)
  undo: own=$(cat $dir/own); readdress $(another $own) $own && rm $dir/own
  seen: test -e $dir/own

- name: hamgr-removed
  what: an administrator removes hamgr from the host, installs it again later, and has its guests protected as before
  hosts: [stock]
  on: [primary, backup, other]
  limit: {primary: process-fails, backup: backup-fails}
  lasts: [2s, 10s]
  takes: 1m # The checks of one hamgr protect may take 15 s.
  ends: [guest, replica]
  do: |
    guests=$(answer virsh -q list --name) || return 1
    for g in $guests; do
      told=$(answer hamgr status $g -o json) || return 1
      mode=$(echo "$told" | sed -n 's/^ *"mode": "\(.*\)".*/\1/p')
      test -z "$mode" || echo "$g --mode $mode" >>$dir/guests
    done
    touch $dir/removed
    hamgr release --all </dev/null; systemctl stop hamgr; hamgr release --all </dev/null || true
  undo: |
    systemctl start hamgr
    test ! -e $dir/guests || while read -r order; do hamgr protect --wait=false $order || return 1; done <$dir/guests
    rm $dir/removed
  seen: test -e $dir/removed

- name: defined-anew
  what: a configuration tool defines a guest anew, with a disk of long ago; where the guest still runs later, it is defined as it was
  hosts: [stock]
  on: [primary]
  limit: {primary: routine}
  guest: true
  needs: [virsh]
  lasts: [2s, 10s]
  with: [qemu-killed, power-off, shutdown]
  do: |
    virsh dumpxml --inactive --security-info $domain >$dir/newest
    disk=$(sed -n "s/.*<source file='\([^']*\)'.*/\1/p" $dir/newest | head -n 1)
    truncate -s $(stat -c %s "$disk") $dir/old
    sed "s|'$disk'|'$dir/old'|" $dir/newest >$dir/older && virsh -q define $dir/older
  undo: |
    running=$(answer virsh -q list --state-running --name) || return 1
    ! echo "$running" | grep -qx $domain || virsh -q define $dir/newest
    rm -r $dir/newest $dir/old
  seen: test -e $dir/old

- name: memory-swapped-out
  what: the kernel has swapped out the memory of the host's guests and replicas
  hosts: [stock, container]
  on: [primary, backup, other]
  limit: {primary: memory-short, backup: memory-short}
  needs: [swapout]
  do: swapout
  seen: cat /proc/swaps

- name: "{process}-killed"
  what: "{process} is killed and restarts automatically"
  each:
    - {process: hamgr, match: '-f ^\S*hamgr.serve', ends: replica, users: too, primary: daemon-down}
    - {process: libvirtd, match: -x libvirtd, primary: unrelated}
  on: [primary, backup, other]
  limit: {primary: "{primary}", backup: backup-fails}
  needs: [pkill]
  do: pkill -KILL $match
  seen: pgrep -o $match

- name: qemu-killed
  what: the QEMU process of the guest or its standby is killed
  users: too
  on: [primary, backup]
  limit: {primary: primary-fails, backup: backup-fails}
  guest: true
  standby: true
  needs: [pkill]
  ends: [guest, replica]
  do: qemu pkill -KILL
  seen: qemu pgrep -o

- name: "{process}-stopped"
  what: "{process} is frozen and then resumed"
  each:
    - {process: hamgr, match: '-f ^\S*hamgr.serve', ends: replica, users: too, primary: process-fails}
    - {process: libvirtd, match: -x libvirtd, primary: unrelated}
  on: [primary, backup, other]
  limit: {primary: "{primary}", backup: backup-fails}
  needs: [pkill]
  lasts: [50ms, 12s]
  do: pkill -STOP $match
  undo: pkill -CONT $match || true # it may have been given up
  seen: pgrep --runstates T $match

- name: qemu-stopped
  what: the guest's QEMU process is frozen, and resumed unless the guest has failed over
  on: [primary]
  limit: {primary: process-fails}
  guest: true
  needs: [pkill]
  lasts: [50ms, 12s]
  ends: [guest]
  do: qemu pkill -STOP
  undo: qemu pkill -CONT || true
  seen: qemu pgrep --runstates T

- name: standby-stopped
  what: the standby QEMU of one guest is frozen and then resumed
  on: [backup]
  limit: {backup: backup-fails}
  guest: true
  standby: true
  needs: [pkill]
  lasts: [10s, 12s]
  ends: [replica]
  with: [power-off]
  do: qemu pkill -STOP
  undo: qemu pkill -CONT || true
  seen: qemu pgrep --runstates T

- name: replica-directory-blocked
  what: opening the metadata in one guest's replica directory blocks
  on: [backup]
  limit: {backup: backup-fails}
  guest: true
  needs: [perl]
  lasts: [10s, 12s]
  ends: [replica]
  with: [power-off]
  do: block_opens $disks/$domain.*/*/*
  undo: rm $dir/blocked
  seen: test -e $dir/blocked

- name: "{network}-cut-{way}"
  what: "nothing passes between the host and the network: {network}, {way}"
  each:
    - {network: management, way: in, dev: $mgmt, hooks: ingress, primary: primary-cut-off}
    - {network: management, way: out, dev: $mgmt, hooks: egress, primary: primary-cut-off}
    - {network: management, way: both, dev: $mgmt, hooks: ingress egress, primary: primary-cut-off}
    - {network: guest, way: in, dev: $guest, hooks: ingress, primary: guest-network-fails, part: network}
    - {network: guest, way: out, dev: $guest, hooks: egress, primary: guest-network-fails, part: network}
    - {network: guest, way: both, dev: $guest, hooks: ingress egress, primary: guest-network-fails, part: network}
  on: [primary, backup, other]
  limit: {primary: "{primary}", backup: backup-fails}
  needs: [tc, iptables, ip6tables, ebtables]
  lasts: [50ms, 10s]
  do: |
    test $network != management || block_detour $hooks || return 1
    for hook in $hooks; do drop $hook; done
  undo: |
    test $network != management || unblock_detour $hooks || return 1
    for hook in $hooks; do pass $hook; done
  seen: for hook in $hooks; do dropped $hook || exit 1; done

- name: "{network}-{trouble}"
  what: "what the host sends comes late, or not at all: {network}, {netem}"
  each:
    - {network: management, trouble: delayed, dev: $mgmt, netem: delay 60ms 40ms, primary: primary-cut-off}
    - {network: management, trouble: lossy, dev: $mgmt, netem: loss 20%, primary: primary-cut-off}
    - {network: guest, trouble: delayed, dev: $guest, netem: delay 60ms 40ms, primary: guest-network-fails, part: network}
    - {network: guest, trouble: lossy, dev: $guest, netem: loss 20%, primary: guest-network-fails, part: network}
  hosts: [uml]
  on: [primary, backup, other]
  limit: {primary: "{primary}", backup: backup-fails}
  needs: [tc]
  lasts: [500ms, 10s]
  do: modprobe -q sch_netem; tc qdisc add dev $dev root netem $netem
  undo: tc qdisc del dev $dev root
  seen: tc qdisc show dev $dev | grep -q "qdisc netem"

- name: firewall-reloaded
  what: the host's firewall passes only established flows, as firewalld does during a reload
  hosts: [stock, container]
  on: [primary, backup]
  limit: {primary: firewall-reload, backup: firewall-reload}
  needs: [iptables]
  lasts: [2s, 2s]
  do: | # A real firewall has been tracking connections before its reload.
    chain_add && chain -A -m conntrack --ctstate ESTABLISHED,RELATED -j RETURN && sleep 3 && chain -A -j DROP
  undo: chain_remove
  seen: chain -C -j DROP

- name: both-paths-down-{lasts}
  what: the host loses all networks for {lasts}, as when a bond switches links
  each:
    - {lasts: 100ms}
    - {lasts: 300ms}
    - {lasts: 900ms}
  on: [primary, backup]
  limit: {primary: links-flap, backup: backup-fails}
  switch: true

- name: replication-slow
  what: the host sends only 4 Mbit/s on the management network, while the guest changes 8 MiB of memory per second
  hosts: [stock, container]
  on: [primary]
  limit: {primary: bad-link, backup: bad-link}
  needs: [tc, ledgerclient]
  lasts: [12s, 16s]
  takes: 16s
  do: |
    ask 'disk?writes_per_s=200' 5s && shape 4mbit || return 1
    ask 'dirty?pages_per_s=2048&mb=16' 1s || true # The response is likely to be held for longer.
  undo: tc qdisc del dev $mgmt root && { ask 'dirty?pages_per_s=0&mb=0' 10s || true; }
  seen: tc qdisc show dev $mgmt | grep -q "qdisc htb"

- name: replication-lossy
  what: the host loses 5% of its packets on the management network
  hosts: [stock, container]
  on: [primary, backup]
  limit: {primary: bad-link, backup: bad-link}
  needs: [iptables]
  lasts: [8s, 12s]
  do: chain_add && for way in -i -o; do chain -A $way $mgmt -m statistic --mode random --probability 0.05 -j DROP; done
  undo: chain_remove
  seen: chain -S | grep -q DROP

- name: memory-exhausted
  what: the host's memory is filled until hamgr or the kernel frees a replica
  hosts: [uml]
  on: [backup]
  limit: {primary: memory-short, backup: memory-short}
  standby: true
  needs: [mount, fallocate]
  ends: [replica]
  do: |
    alone || { echo "this host shares its memory with others"; return 1; }
    exhaust_memory
  seen: oom_victim

# These hosts share the machine's memory, so it must not really run out.
- name: memory-short
  what: the host's process with the highest OOM score is killed, as the kernel does when memory runs out
  hosts: [stock, container]
  on: [backup]
  limit: {primary: memory-short, backup: memory-short}
  standby: true
  needs: [ps]
  ends: [replica]
  do: kill -KILL $(oom_victim)
  seen: oom_victim

- name: memory-full
  what: the tmpfs with what replicas have beside their main memory has no room left
  on: [primary, backup, other]
  limit: {primary: memory-short, backup: memory-short}
  needs: [findmnt, df]
  lasts: [500ms, 10s]
  do: |
    mkdir -p $memory
    m=$(findmnt -nT $memory -o TARGET)
    room size >$dir/size
    mount -o remount,size=$(($(room used) + 4))k $m
  undo: mount -o remount,size=$(cat $dir/size)k $(findmnt -nT $memory -o TARGET)
  seen: test $(room avail) -le 1024

- name: disk-full
  what: the file system with the disks of replicas, and of guests that were restored, has no room left
  hosts: [stock, container]
  on: [primary, backup, other]
  limit: {primary: primary-disk-fails, backup: backup-fails}
  needs: [findmnt, df]
  lasts: [500ms, 10s]
  ends: [guest, replica]
  do: |
    mkdir -p $disks # hamgr has not made it yet on a host that was booted
    m=$(findmnt -nT $disks -o TARGET)
    test "$(findmnt -nT $disks -o FSTYPE)" = tmpfs || { echo "$disks is not on a tmpfs; see -small"; return 1; }
    memory=$disks
    room size >$dir/size
    mount -o remount,size=$(($(room used) + 64))k $m
  undo: mount -o remount,size=$(cat $dir/size)k $(findmnt -nT $disks -o TARGET)
  seen: test $(memory=$disks; room avail) -le 1024

- name: storage-power-cut
  what: the host loses power, and disk_dir and the data directory lose everything that was not synced; then it boots
  hosts: [stock]
  on: [primary, backup, each]
  limit: {primary: primary-fails, backup: backup-fails}
  lasts: [1s, 3s]
  power: true
  storage: power-cut
  ends: [guest, replica]

- name: storage-eio
  what: the device under the guests' disks fails reads and write-back with EIO
  hosts: [stock]
  on: [primary, backup]
  part: disks
  limit: {primary: primary-disk-fails, backup: backup-fails}
  lasts: [1s, 6s]
  storage: eio
  ends: [guest, replica]

- name: storage-thin-full
  what: the thin pool under the guests' disks is full, so write-back fails with ENOSPC although the file system has free space
  hosts: [stock]
  on: [primary, backup]
  part: disks
  limit: {primary: primary-disk-fails, backup: backup-fails}
  lasts: [1s, 6s]
  storage: thin-full
  ends: [guest, replica]

- name: storage-stalled
  what: the device under the guests' disks completes no writes
  hosts: [stock]
  on: [primary, backup]
  part: disks
  limit: {primary: primary-disk-fails, backup: backup-disk-stalls}
  lasts: [10s, 12s]
  storage: stall
  with: [power-off]

- name: pool-frozen
  what: the device under a storage pool completes no writes
  hosts: [stock]
  on: [primary, backup]
  part: disks
  limit: {primary: primary-disk-fails, backup: backup-disk-stalls}
  lasts: [10s, 12s]
  pool: true
  storage: stall
  with: [power-off]

- name: pool-full
  what: a file takes all free space in a storage pool
  hosts: [stock]
  on: [primary, backup]
  part: disks
  limit: {primary: primary-disk-fails, backup: backup-fails}
  needs: [fallocate]
  lasts: [1s, 6s]
  pool: true
  do: fallocate -l "$(df -B1 --output=avail /srv/pool | tail -1 | tr -d ' ')" /srv/pool/filler || test -s /srv/pool/filler
  undo: rm /srv/pool/filler
  seen: test -e /srv/pool/filler

- name: pool-unmounted
  what: the files of a storage pool disappear from its directory
  hosts: [stock]
  on: [primary, backup]
  part: disks
  limit: {primary: primary-disk-fails, backup: backup-fails}
  lasts: [1s, 6s]
  pool: true
  ends: [replica]
  do: mount -t tmpfs -o ro,size=1m unmounted /srv/pool
  undo: umount -l /srv/pool
  seen: grep -q "^unmounted /srv/pool " /proc/mounts

- name: disk-dies-repaired
  what: the device under the guests' disks fails all I/O, and then returns with its data
  hosts: [stock]
  on: [primary, backup]
  part: disks
  limit: {primary: primary-disk-fails, backup: backup-fails}
  lasts: [1s, 3s]
  storage: repaired
  leave: 1m
  alone: true
  ends: [guest, replica]

- name: disk-dies-replaced
  what: the device under the guests' disks fails all I/O, and is then replaced by an empty one
  hosts: [stock]
  on: [primary, backup]
  part: disks
  limit: {primary: primary-disk-fails, backup: backup-fails}
  lasts: [1s, 3s]
  storage: replaced
  leave: 1m
  alone: true
  ends: [guest, replica]

- name: disk-hangs
  what: the device under the guests' disks completes no writes until it counts as failed
  hosts: [stock]
  on: [primary]
  part: disks
  limit: {primary: primary-disk-fails, backup: backup-fails}
  lasts: [1s, 3s]
  storage: stall
  leave: 85s
  alone: true
  ends: [guest, replica]

- name: state-disk-dies
  what: the device under hamgr's state fails all I/O, and the daemon is restarted for its repair
  hosts: [stock]
  on: [primary, backup]
  part: state
  limit: {primary: state-disk-fails, backup: backup-fails}
  lasts: [1s, 3s]
  storage: repaired
  leave: 1m
  alone: true
  ends: [replica]

- name: state-disk-hangs
  what: the device under hamgr's state completes no writes until it counts as failed
  hosts: [stock]
  on: [primary]
  part: state
  limit: {primary: state-disk-fails, backup: backup-fails}
  lasts: [1s, 3s]
  storage: stall
  leave: 85s
  alone: true

- name: cable-breaks
  what: the host loses its link to the guests' switch
  hosts: [stock, container]
  on: [primary, backup]
  part: network
  limit: {primary: guest-network-fails, backup: backup-fails}
  lasts: [1s, 3s]
  port: down
  leave: 15s
  alone: true

- name: port-silent
  what: the host's port on the guests' switch keeps its link, but forwards nothing
  hosts: [stock, container]
  on: [primary, backup]
  part: network
  limit: {primary: guest-network-fails, backup: backup-fails}
  lasts: [1s, 3s]
  port: silent
  leave: 30s
  alone: true

- name: cable-flaps
  what: the host's link to the guests' switch comes and goes
  hosts: [stock, container]
  on: [primary, backup]
  part: network
  limit: {primary: guest-network-fails, backup: backup-fails}
  lasts: [18s, 24s]
  port: flapping

- name: switch-reboots
  what: all hosts lose their links to the guests' switch within a second, and get them back in turn
  hosts: [stock, container]
  on: [primary]
  part: network
  limit: {primary: switch-reboots, backup: switch-reboots, other: switch-reboots}
  lasts: [8s, 12s]
  port: all-down
  alone: true

- name: link-lost
  what: the host loses its link to the guests' switch for a while
  group: transient
  hosts: [stock, container]
  on: [primary, backup, all, in-turn]
  limit: {primary: guest-network-fails, backup: backup-fails, all: switch-reboots}
  lasts: [500ms, 2m]
  alone: true
  part: network
  port: down

- name: port-blocked
  what: the host's port on the guests' switch forwards nothing for a while
  group: transient
  hosts: [stock, container]
  on: [primary, backup, all, in-turn]
  limit: {primary: guest-network-fails, backup: backup-fails, all: switch-reboots}
  lasts: [500ms, 2m]
  alone: true
  part: network
  port: silent

- name: disk-slow
  what: the device under the guests' disks completes its writes only every 2.5 s
  group: transient
  hosts: [stock]
  on: [primary, backup, all, in-turn]
  limit: {primary: primary-disk-fails, backup: backup-disk-stalls, all: storage-stalls}
  lasts: [500ms, 2m]
  alone: true
  part: disks
  storage: slow

- name: disk-frozen
  what: the device under the guests' disks completes no writes for a while
  group: transient
  hosts: [stock]
  on: [primary, backup, all, in-turn]
  limit: {primary: primary-disk-fails, backup: backup-disk-stalls, all: storage-stalls}
  lasts: [500ms, 2m]
  alone: true
  part: disks
  storage: stall

- name: state-disk-frozen
  what: the device under hamgr's state completes no writes for a while
  group: transient
  hosts: [stock]
  on: [primary, backup, all, in-turn]
  limit: {primary: state-disk-fails, backup: backup-fails, all: state-disk-fails}
  lasts: [500ms, 2m]
  alone: true
  part: state
  storage: stall

- name: probes-dropped
  what: a filter drops hamgr's probes of the guests' network, and nothing else
  group: transient
  hosts: [stock, container]
  on: [primary, backup, all, in-turn]
  limit: {primary: planned-move, backup: backup-fails, all: unrelated}
  lasts: [500ms, 2m]
  alone: true
  part: network
  symptom: true
  needs: [ebtables]
  do: probe_rules -I
  undo: probe_rules -D
  seen: ebtables -L INPUT | grep -qi 0x88b6

- name: second-network-lost
  what: the host's own traffic on the second network is dropped, while that of its guests passes
  group: transient
  hosts: [stock, container]
  on: [primary, backup, all, in-turn]
  limit: {primary: unrelated, backup: unrelated, all: unrelated}
  lasts: [500ms, 2m]
  alone: true
  needs: [ip, iptables]
  do: chain_add && chain -A -i $(bridge_of $guest) -j DROP && chain -A -o $(bridge_of $guest) -j DROP
  undo: chain_remove
  seen: chain -S | grep -q DROP

- name: hamgr-hangs
  what: hamgr is frozen for a while, unless its watchdog restarts it
  group: transient
  hosts: [stock, container]
  on: [primary, backup]
  limit: {primary: process-fails, backup: backup-fails}
  lasts: [500ms, 2m]
  alone: true
  needs: [pkill]
  ends: [replica]
  do: pkill -STOP -f '^\S*hamgr.serve'
  undo: pkill -CONT -f '^\S*hamgr.serve' || true
  seen: pgrep --runstates T -f '^\S*hamgr.serve'

- name: hamgr-down
  what: hamgr's service is stopped for a while
  group: transient
  hosts: [stock]
  on: [primary, backup]
  limit: {primary: daemon-down, backup: backup-fails}
  lasts: [500ms, 2m]
  alone: true
  ends: [replica]
  do: systemctl stop hamgr
  undo: systemctl start hamgr
  seen: "! systemctl -q is-active hamgr"

- name: "{name}-restarted"
  what: an administrator runs systemctl restart {units}
  each:
    - {name: hamgr, units: hamgr}
    - {name: libvirt-and-hamgr, units: libvirtd hamgr}
    - {name: hamgr-and-libvirt, units: hamgr libvirtd}
  group: transient
  hosts: [stock]
  on: [primary, backup, other]
  limit: {primary: daemon-restarts, backup: daemon-restarts}
  alone: true
  ends: [replica]
  do: systemctl restart $units
  seen: systemctl show -p InvocationID hamgr

- name: management-link-lost
  what: the host loses its link to the management switch
  group: detour
  hosts: [stock, container]
  on: [primary, backup, other, all, in-turn]
  limit: {primary: unrelated, backup: unrelated, all: unrelated}
  lasts: [500ms, 2m]
  alone: true
  management: true
  port: down

- name: management-switch-dead
  what: the management switch keeps its links, but forwards nothing
  group: detour
  hosts: [stock, container]
  on: [all]
  limit: {primary: unrelated, backup: unrelated, all: unrelated}
  lasts: [500ms, 2m]
  alone: true
  management: true
  port: silent

- name: management-lost-{way}
  what: "the management network loses the host's packets in one direction: {way}"
  group: detour
  hosts: [stock, container]
  on: [primary, backup, other, in-turn]
  limit: {primary: unrelated, backup: unrelated}
  lasts: [500ms, 2m]
  alone: true
  each:
    - {way: in, dev: $mgmt, hook: ingress}
    - {way: out, dev: $mgmt, hook: egress}
  needs: [tc, iptables, ip6tables, ebtables]
  do: drop $hook
  undo: pass $hook
  seen: dropped $hook

- name: link-distant
  what: the host's management link has a round trip of 10 ms, and loses 1% of its packets
  group: poor-link
  hosts: [stock, container]
  on: [primary, backup, other]
  limit: {primary: unrelated, backup: unrelated}
  lasts: [8s, 30s]
  alone: true
  management: true
  port: poor
  link: {round_trip: 10ms, mbit: 1000, loss: 1}

- name: link-congested
  what: the host's management link has a round trip of 60 ms, as behind a full queue
  group: poor-link
  hosts: [stock, container]
  on: [primary, backup, other]
  limit: {primary: unrelated, backup: unrelated}
  lasts: [8s, 30s]
  alone: true
  management: true
  port: poor
  link: {round_trip: 60ms, mbit: 1000}

- name: link-narrow
  what: the host's management link carries 100 Mbit/s through a queue of 50 ms, and loses 0.1% of its packets
  group: poor-link
  hosts: [stock, container]
  on: [primary, backup, other]
  limit: {primary: unrelated, backup: unrelated}
  lasts: [8s, 30s]
  alone: true
  management: true
  port: poor
  link: {round_trip: 2ms, mbit: 100, queue: 50ms, loss: 0.1}

- name: disk-stalled
  what: writes under the managers' log wait
  hosts: [uml]
  on: [primary, backup, other]
  limit: {primary: primary-disk-fails, backup: backup-fails}
  needs: [findmnt, fsfreeze]
  lasts: [500ms, 10s]
  do: |
    m=$(findmnt -nT $data -o TARGET)
    test "$m" != / || { echo "$data is on the root file system, and needs one of its own"; return 1; }
    fsfreeze -f $m && touch $dir/frozen
  undo: fsfreeze -u $(findmnt -nT $data -o TARGET) && rm $dir/frozen
  seen: test -e $dir/frozen

- name: clock-{way}
  what: "the host's clock jumps by {jump} seconds, and back"
  each:
    - {way: ahead, jump: 3600}
    - {way: back, jump: -3600}
  hosts: [uml]
  on: [primary, backup, other]
  limit: {primary: unrelated, backup: unrelated}
  needs: [date]
  lasts: [500ms, 10s]
  do: |
    alone || { echo "the clock is not this host's alone"; return 1; }
    clock >$dir/clock; date -s "$jump seconds"
  undo: date -s "$((-jump)) seconds"; rm $dir/clock
  seen: test -e $dir/clock && test $(clock) -ne $(cat $dir/clock)

- name: planned-failover
  what: the guest is moved to its backup host
  users: only
  on: [primary]
  guest: true
  order: move

- name: forced-failover
  what: the guest fails over to its last checkpoint without the primary's cooperation
  users: only
  on: [primary]
  guest: true
  order: move now

- name: "{path}-cut"
  what: "hamgr's port is blocked {where}"
  each:
    - {path: management-network, at: $address, where: on the management network}
    - {path: second-path, at: $second, where: on the second heartbeat path}
  users: only
  on: [primary, backup, other]
  needs: [iptables, ip6tables]
  lasts: [500ms, 10s]
  do: |
    test -n "$at" || { echo "this host has no address on that network"; return 1; }
    all_rules add $at
  undo: all_rules remove $at
  seen: all_rules has $at

# uplinks.go chooses $uplinks. The fault is long enough for a guest to move, and short enough for TCP if it does not.
- name: guest-network-cut
  what: the uplinks of the guests' bridges go down, as if their cables were pulled
  users: only
  on: [primary]
  part: network
  needs: [ip]
  lasts: [14s, 14s]
  do: set_uplinks down
  undo: set_uplinks up
  seen: up=$(ip link show dev "${uplinks%% *}" up) && test -z "$up"

- name: libvirt-restarted
  what: libvirt is restarted, as during an upgrade
  users: only
  on: [primary, backup]
  do: for unit in libvirtd virtqemud; do ! systemctl -q is-active $unit || systemctl restart $unit || return 1; done
  seen: systemctl show -p ActiveEnterTimestamp libvirtd virtqemud

- name: power-cut
  what: the host is reset without flushing its disks, as in a power failure
  hosts: [uml]
  users: only
  on: [primary, backup, other]
  then: reboots
  ends: [guest, replica]
  do: |
    alone || { echo "this host is a container, and shares its kernel"; return 1; }
    echo b >/proc/sysrq-trigger
