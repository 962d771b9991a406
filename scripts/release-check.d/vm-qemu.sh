# shellcheck shell=bash disable=SC2154 # `vm` sources this file and sets its variables
# The suite's own kernel on an emulated CPU.

make_system_disk() { qemu-img create -q -f qcow2 -F raw -b "$dir/disk.img" "$run/system.img"; }

start_machine() {
  # On newer CPU models, Linux and the C library copy memory with `rep movsb`, which QEMU emulates byte by byte.
  # At random addresses, it would translate each program again at every start, which takes up to ten times as long.
  net qemu-system-x86_64 -accel tcg,tb-size=1024 -cpu Westmere -m 3072 -display none -daemonize -pidfile "$run/pid" -serial "file:$run/console" \
    -kernel "$dir/kernel" -initrd "$dir/initrd" -append 'root=/dev/vda rw console=ttyS0 mitigations=off norandmaps init_on_alloc=0 net.ifnames=0' \
    -drive "file=$run/system.img,format=qcow2,if=virtio" -drive "file=$run/data.img,format=raw,if=virtio" -device virtio-rng-pci \
    -netdev tap,id=net,ifname=tap0,script=no,downscript=no -device virtio-net-pci,netdev=net
}

kill_machine() { kill -KILL "$1"; }
