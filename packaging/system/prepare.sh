# Creates the user and its directories. Both packages run this after their files are in place; `root` is empty unless installing into another root.
if ! grep -q '^zoolog:' "$root/etc/passwd"; then
    useradd ${root:+--prefix "$root"} --system --user-group --no-create-home --home-dir /var/lib/zoolog --shell /usr/sbin/nologin zoolog
fi
ids=$(grep '^zoolog:' "$root/etc/passwd" | cut -d: -f3,4)
if [ ! -d "$root/var/lib/zoolog" ]; then
    mkdir -p "$root/var/lib/zoolog"
    chmod 750 "$root/var/lib/zoolog"
    chown "$ids" "$root/var/lib/zoolog"
fi
# The configuration may contain passwords.
chgrp "${ids#*:}" "$root/etc/zoolog"
chmod 750 "$root/etc/zoolog"
# No node is started or restarted: the operator must do a rolling restart.
if [ -z "$root" ] && [ -d /run/systemd/system ]; then
    systemctl daemon-reload || true
fi
