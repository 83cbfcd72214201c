#!/bin/sh
# The subset of ZooKeeper's script that Compose files use.
case $1 in
    start-foreground) exec /etc/kafka/docker/run ;;
    status) ;;
    *) echo "zkServer.sh: only start-foreground and status are supported in this image" >&2 && exit 2 ;;
esac
# The port is clientPort, or else follows the semicolon in this server's server.N entry.
lines=$(cat /conf/zoo.cfg 2>/dev/null || printf '%s\n' $ZOO_CFG_EXTRA $ZOO_SERVERS)
number=$(cat /data/myid 2>/dev/null || echo "${ZOO_MY_ID:-1}")
port=$(echo "$lines" | sed -n -e 's/^clientPort *= *//p' -e "s/^server\.$number=.*;\(.*:\)\{0,1\}//p" | head -n 1)
zoolog status --zk "localhost:${port:-${ZOOKEEPER_CLIENT_PORT:-2181}}" |
    awk '/^localhost:/ { print "Mode: " $2; found = 1 } END { exit !found }'
