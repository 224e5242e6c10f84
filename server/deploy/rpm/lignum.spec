# Packages the files that server/deploy/package.sh has staged. The scriptlets have the same effect
# as those in server/deploy/debian.

# The programs are static, already stripped, and may be for another architecture.
%global debug_package %{nil}
%global __os_install_post %{nil}
%global _build_id_links none
# The rpm of RHEL 8.0 cannot read zstd.
%global _binary_payload w6.xzdio

Name: lignum
Version: %{lignum_version}
Release: 1
Summary: Durable, replicated log for applications
License: Apache-2.0
AutoReqProv: no
Requires(pre): /usr/sbin/useradd
Recommends: (tzdata or timezone)

%description
Applications append records with levels and fields. Lignum keeps them in
strict order, acknowledges them once they are on disk, and lets people read,
follow and filter them. Contains the server logd and the command line logctl.

%package agent
Summary: Log collection agent for Lignum
AutoReqProv: no
Requires(pre): /usr/sbin/useradd
Recommends: (tzdata or timezone)

%description agent
Appends log files and the systemd journal to the streams of a Lignum cluster.
It can be installed with or without the server.

%install
cp -a "%{lignum_files}/." "%{buildroot}"

%files
/usr/bin/logd
/usr/bin/logctl
/usr/lib/systemd/system/logd.service
%dir /etc/lignum
%config(noreplace) /etc/lignum/logd.toml
/usr/share/bash-completion/completions/logctl
/usr/share/fish/vendor_completions.d/logctl.fish
/usr/share/zsh/site-functions/_logctl
%doc /usr/share/man/man1/logctl.1.gz
%doc /usr/share/man/man8/logd.8.gz
%dir /usr/share/doc/lignum
%doc /usr/share/doc/lignum/changelog.gz
%license /usr/share/doc/lignum/copyright
%license /usr/share/doc/lignum/THIRD-PARTY

%pre
if ! getent passwd lignum >/dev/null; then
  useradd --system --user-group --home-dir /var/lib/lignum --no-create-home \
    --shell /usr/sbin/nologin lignum
fi

%post
# Enables the service on first installation, even if systemd is not running (as during an image
# build). An upgrade preserves the operator's choice.
if [ "$1" = 1 ] && command -v systemctl >/dev/null; then
  systemctl --quiet --no-reload enable logd.service || :
fi
if [ -d /run/systemd/system ]; then
  systemctl daemon-reload || :
  if systemctl --quiet is-enabled logd.service || systemctl --quiet is-active logd.service; then
    systemctl restart logd.service || :
  fi
fi

%preun
# Stops the service before its binary is removed. An upgrade has already restarted it.
if [ "$1" = 0 ] && command -v systemctl >/dev/null; then
  if [ -d /run/systemd/system ]; then systemctl stop logd.service || :; fi
  systemctl --quiet --no-reload disable logd.service || :
fi

%postun
# Never deletes records: that is the operator's decision.
if [ "$1" = 0 ] && [ -d /var/lib/lignum ]; then
  echo "lignum: the records stay in /var/lib/lignum; delete that directory if they are no longer needed"
fi
if [ -d /run/systemd/system ]; then systemctl daemon-reload || :; fi

%files agent
/usr/lib/lignum-agent
/usr/lib/systemd/system/lignum-agent.service
%dir /etc/lignum-agent
%config(noreplace) /etc/lignum-agent/agent.toml
%license /usr/share/doc/lignum-agent

%pre agent
if ! getent passwd lignum-agent >/dev/null; then
  useradd --system --user-group --home-dir /var/lib/lignum-agent --no-create-home \
    --shell /usr/sbin/nologin lignum-agent
fi

%post agent
# Enables the service on first installation, even if systemd is not running (as during an image
# build). An upgrade preserves the operator's choice.
if [ "$1" = 1 ] && command -v systemctl >/dev/null; then
  systemctl --quiet --no-reload enable lignum-agent.service || :
fi
if [ -d /run/systemd/system ]; then
  systemctl daemon-reload || :
  if systemctl --quiet is-enabled lignum-agent.service || systemctl --quiet is-active lignum-agent.service; then
    systemctl restart lignum-agent.service || :
  fi
fi

%preun agent
# Stops the service before its binary is removed. An upgrade has already restarted it.
if [ "$1" = 0 ] && command -v systemctl >/dev/null; then
  if [ -d /run/systemd/system ]; then systemctl stop lignum-agent.service || :; fi
  systemctl --quiet --no-reload disable lignum-agent.service || :
fi

%postun agent
# Keeps the read positions, without which a new installation would send every file again.
if [ "$1" = 0 ] && [ -d /var/lib/lignum-agent ]; then
  echo "lignum-agent: the positions stay in /var/lib/lignum-agent; delete that directory if they are no longer needed"
fi
if [ -d /run/systemd/system ]; then systemctl daemon-reload || :; fi
