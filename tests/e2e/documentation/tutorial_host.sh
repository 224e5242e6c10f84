#!/usr/bin/env bash
# Boots one Debian host of tutorial_test.py, in the new namespaces that the test has created:
#   tutorial_host.sh NAME DIRECTORY PROGRAMS
# The host sees this machine's /usr through an overlay, and the files in DIRECTORY/common. Everything
# that it writes stays in DIRECTORY/NAME, and it cannot change the settings of the kernel.
set -euo pipefail
readonly NAME=$1 DIRECTORY=$2 PROGRAMS=$3
readonly UNITS=usr/lib/systemd/system
[ $$ = 1 ] || { echo "tutorial_host.sh: only tutorial_test.py may run this script" >&2 && exit 2; }

mkdir -p "$DIRECTORY/$NAME"/{root,upper,work}
mount --bind "$DIRECTORY/$NAME/root" "$DIRECTORY/$NAME/root"
cd "$DIRECTORY/$NAME/root"
mkdir -p dev etc/apt/{apt.conf,preferences}.d etc/nginx/conf.d old proc programs root run sys usr \
  var/{cache/apt/archives,lib/apt/lists}/partial var/lib/{dpkg/{info,updates},nginx} var/log/{apt,nginx}
mkdir -m 1777 tmp var/tmp
ln -s usr/{bin,sbin,lib,lib64} .
mount -t overlay -o "lowerdir=/usr,upperdir=$PWD/../upper,workdir=$PWD/../work" overlay usr
mount --bind -o ro "$PROGRAMS" programs
# The compiler's C++ library may be outside /usr, and Debian's is too old for the programs.
if library=$(ldd "$PROGRAMS/logd" | grep -o '/[^>]*/libstdc++\.so\.6'); then
  cp --remove-destination "$library" "usr/lib/$(uname -m)-linux-gnu"
fi
mount -t proc proc proc
mount --bind -o ro proc/sys proc/sys
mount -t sysfs -o ro sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -t tmpfs -o mode=755 tmpfs run
mount -t tmpfs -o mode=755 tmpfs dev
cp -a /dev/{null,zero,full,random,urandom,tty} dev
mknod dev/ptmx c 5 2

cp usr/share/base-passwd/passwd.master etc/passwd
cp usr/share/base-passwd/group.master etc/group
echo 'systemd-journal:x:101:' >>etc/group
install -d -m 2755 -g 101 run/log/journal
cp /etc/nginx/{nginx.conf,mime.types} etc/nginx
echo "$NAME" >etc/hostname
openssl rand -hex 16 >etc/machine-id
cp -r "$DIRECTORY"/common/* .

# Of this machine's services, only the journal and nginx remain. Container images have a policy-rc.d,
# which would keep the packages from starting theirs.
rm -rf "$UNITS" usr/lib/systemd/system-generators usr/local/lib/systemd usr/sbin/policy-rc.d
mkdir -p "$UNITS/multi-user.target.wants"
cp /"$UNITS"/{{sysinit,basic,multi-user}.target,systemd-journald{.service,.socket,-dev-log.socket},nginx.service} "$UNITS"
ln -s ../systemd-journald.service "$UNITS/multi-user.target.wants"
[ "$NAME" != web1 ] || ln -s ../nginx.service "$UNITS/multi-user.target.wants"

pivot_root . old
umount -l /old
mount --make-rshared /
exec env -i container=other /lib/systemd/systemd --unit=multi-user.target
