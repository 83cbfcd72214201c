#!/bin/bash
# The subset of ZooKeeper's script that Compose files use. Bitnami's healthcheck.sh is its `status`.
[[ ${0##*/} != healthcheck.sh ]] || set -- status
case $1 in
    start-foreground) exec /etc/confluent/docker/launch ${2:+ZOO_MY_ID="${ZOO_MY_ID:-1}" -- "$2"} ;;
    status) ;;
    *) echo "zkServer.sh: only start-foreground and status are supported in this image" >&2 && exit 2 ;;
esac
# The port is clientPort, or else follows the semicolon in this server's server.N entry.
lines=$(cat "${2:-/conf/zoo.cfg}" 2>/dev/null || cat /opt/bitnami/zookeeper/conf/zoo.cfg 2>/dev/null ||
    tr -s ' ' '\n' <<<"$ZOO_CFG_EXTRA $ZOO_SERVERS")
number=$(cat /data/myid 2>/dev/null || echo "${ZOO_MY_ID:-1}")
port=$(sed -n -e 's/^clientPort *= *//p' -e "s/^server\.$number=.*;\(.*:\)\{0,1\}//p" <<<"$lines" | head -n 1)
port=${port:-${ZOOKEEPER_CLIENT_PORT:-${ZOO_PORT_NUMBER:-2181}}}
# Like the original, this needs no login.
{ echo -n srvr >&3 && grep '^Mode: ' <&3; } 3<>"/dev/tcp/localhost/$port"
