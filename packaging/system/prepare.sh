# Makes the user and its folders. Both packages run this after their files are in place; `root` is empty but in an installation elsewhere.
if ! grep -q '^zoolog:' "$root/etc/passwd"; then
    useradd ${root:+--prefix "$root"} --system --user-group --no-create-home --home-dir /var/lib/zoolog --shell /usr/sbin/nologin zoolog
fi
ids=$(grep '^zoolog:' "$root/etc/passwd" | cut -d: -f3,4)
if [ ! -d "$root/var/lib/zoolog" ]; then
    mkdir -p "$root/var/lib/zoolog"
    chmod 750 "$root/var/lib/zoolog"
    chown "$ids" "$root/var/lib/zoolog"
fi
# The configuration may come to hold passwords.
chgrp "${ids#*:}" "$root/etc/zoolog"
chmod 750 "$root/etc/zoolog"
# No node is started or restarted: the nodes of a cluster take turns, which only their operator can see to.
if [ -z "$root" ] && [ -d /run/systemd/system ]; then
    systemctl daemon-reload || true
fi
