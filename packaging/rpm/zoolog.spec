# The binary is stripped already, and stays as it is.
%global debug_package %{nil}
%global __os_install_post %{nil}
%global _build_id_links none

Name: zoolog
Version: @VERSION@
Release: 1
Summary: ZooKeeper server and Kafka broker in one process
License: Apache-2.0
Recommends: ca-certificates
Requires(post): /usr/sbin/useradd

%description
Zoolog is a ZooKeeper ensemble and a Kafka cluster at once, for unmodified
clients of both. The package has the server, its command line and a unit for
systemd.

%install
cp -a "%{tree}/." "%{buildroot}"

%post
root=
@PREPARE@

%preun
# The data and the zoolog user are kept.
if [ "$1" = 0 ] && [ -d /run/systemd/system ]; then
    systemctl disable --now zoolog.service || true
fi

%files
%defattr(-,root,root)
%dir %verify(not mode group) /etc/zoolog
%config(noreplace) /etc/zoolog/zoolog.properties
/usr/bin/zoolog*
/usr/lib/systemd/system/zoolog.service
/usr/share/bash-completion/completions/zoolog
/usr/share/fish/vendor_completions.d/zoolog.fish
/usr/share/zsh/site-functions/_zoolog
%doc /usr/share/man/man1/zoolog.1.gz
%license /usr/share/doc/zoolog
