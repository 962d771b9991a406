# shellcheck shell=bash
# Sites for scripts/lab, which sources this file. Each site is a LAN behind a router of its own, and the routers meet in a namespace
# that plays the internet:
#
#   host H [eth0]--[hH  lan  router S  wan]--[siteS  internet  siteT]--[wan  router T ...
#                                 [admin]--the lab's bridge, on this machine
#
# Nothing leaves these namespaces: the internet has no uplink, and `admin` passes only connections that this machine opened. So
# this machine reaches host H at 10.<net>.0.H as in a lab without sites, while the hosts know nothing of that address.
#
# Site S owns 203.0.113.(16 S)/28, for its router, and 198.51.100.(16 S)/28, for the public addresses of its hosts (RFC 5737).

INTERNET=skein-lab-$LAB-internet
# One line for each host: host, site, kind of the site, position in the site.
SITES=$RUN/sites
# The position of an inner site's router on the LAN of the site before it.
INNER_POSITION=13

has_sites() { [ -s "$SITES" ]; }
need_sites() { has_sites || die "this needs a lab with sites (scripts/lab up 3 --sites 'public:1 nat:2 nat:3')"; }
site_field() { awk -v h="$1" -v f="$2" '$1 == h { print $f }' "$SITES"; }
site_of() { site_field "$1" 2; }
kind_of() { site_field "$1" 3; }
router() { echo "skein-lab-$LAB-r$1"; }
in_router() { local s=$1; shift; nsenter --net="/run/netns/$(router "$s")" "$@"; }
in_internet() { nsenter --net="/run/netns/$INTERNET" "$@"; }
prefixes() { echo "203.0.113.$((16 * $1))/28 198.51.100.$((16 * $1))/28"; }

# lan_address KIND SITE POSITION; position 0 is the router. All homes but the inner ones have the same addresses.
lan_address() {
  case $1 in
    public) echo "198.51.100.$((16 * $2 + 1 + $3))/28" ;;
    cloud) echo "172.31.$2.$(($3 == 0 ? 1 : 9 + $3))/24" ;;
    inner) echo "192.168.2.$(($3 == 0 ? 1 : 9 + $3))/24" ;;
    *) echo "192.168.1.$(($3 == 0 ? 1 : 9 + $3))/24" ;;
  esac
}

own_address() {
  local address
  address=$(lan_address "$(kind_of "$1")" "$(site_of "$1")" "$(site_field "$1" 4)")
  echo "${address%/*}"
}

public_address() {
  case $(kind_of "$1") in
    public | cloud) echo "198.51.100.$((16 * $(site_of "$1") + 1 + $(site_field "$1" 4)))" ;;
    *) ip -n "$(router "$(site_of "$1")")" -4 -o addr show wan | sed -E 's/.*inet ([0-9.]+).*/\1/' ;;
  esac
}

# plan_sites COUNT 'KIND:H,H KIND:H' prints the lines of $SITES.
plan_sites() {
  local count=$1 site s=0 h position previous='' seen=()
  for site in $2; do
    [[ $site =~ ^(public|cloud|nat|random|noudp|inner):[0-9]+(,[0-9]+){0,12}$ ]] ||
      die "a site is public, cloud, nat, random, noudp or inner, a colon and up to 13 hosts (nat:2,3), not '$site'"
    [[ $site != inner:* || ($previous =~ ^(public|nat|random|noudp): && $position -lt $INNER_POSITION) ]] ||
      die "an inner site follows a public site or a home of fewer than $INNER_POSITION hosts"
    s=$((s + 1)) position=0 previous=$site
    [ $s -le 15 ] || die 'a lab has at most 15 sites'
    for h in $(tr , ' ' <<<"${site#*:}"); do
      seen+=("$h")
      echo "$h $s ${site%:*} $((++position))"
    done
  done
  [ "$(printf '%s\n' "${seen[@]}" | sort -n)" = "$(seq 1 "$count")" ] || die "each of the hosts 1 to $count must be in one site"
}

make_forwarding_namespace() {
  ip netns add "$1" && ip -n "$1" link set lo up &&
    nsenter --net="/run/netns/$1" sysctl -qew net.ipv4.ip_forward=1 net.ipv4.conf.{all,default}.rp_filter=0 \
      net.ipv6.conf.{all,default}.disable_ipv6=1 net.bridge.bridge-nf-call-iptables=0
}

router_rules() {
  local s=$1 kind=$2 h inbound='' outbound='' sources='' incoming=''
  # Its neighbours could route to its LAN.
  [ "$kind" != inner ] || incoming='iifname wan ct state new drop;'
  # shellcheck disable=SC2013 # a list of numbers
  for h in $(awk -v s="$s" '$2 == s { print $1 }' "$SITES"); do
    inbound+="iifname admin ip daddr $SUBNET.$h dnat to $(own_address "$h");"
    [ "$kind" = cloud ] || continue
    inbound+="iifname wan ip daddr $(public_address "$h") dnat to $(own_address "$h");"
    outbound+="oifname wan ip saddr $(own_address "$h") snat to $(public_address "$h");"
    sources+="iifname h$h ip saddr != $(own_address "$h") drop; iifname h$h ip6 saddr != fe80::/10 drop;"
  done
  case $kind in
    nat | noudp | inner) outbound='oifname wan masquerade;' ;;
    random) outbound='oifname wan masquerade fully-random;' ;;
  esac
  cat <<END
table ip router {
  chain inbound { type nat hook prerouting priority dstnat; $inbound }
  chain outbound { type nat hook postrouting priority srcnat; iifname admin masquerade; $outbound }
  chain input { type filter hook input priority filter; iifname wan ct state new drop; }
  chain udp_filter { type filter hook forward priority filter - 1; }
  chain forward { type filter hook forward priority filter; oifname admin ct direction reply accept; oifname admin drop; $incoming }
}
table bridge sources {
  chain check { type filter hook prerouting priority filter; $sources }
}
END
}

# make_uplink SITE KIND gives the site's router its device `wan`, and prints that device's address and its gateway.
make_uplink() {
  local s=$1 outer=$(($1 - 1)) kind gateway
  if [ "$2" = inner ]; then
    kind=$(awk -v s="$outer" '$2 == s { print $3; exit }' "$SITES")
    gateway=$(lan_address "$kind" "$outer" 0)
    ip -n "$(router "$outer")" link add inner up master lan type veth peer name wan netns "$(router "$s")" &&
      echo "$(lan_address "$kind" "$outer" $INNER_POSITION) ${gateway%/*}"
    return
  fi
  ip -n "$INTERNET" -batch - <<END && echo "203.0.113.$((16 * s + 2))/28 203.0.113.$((16 * s + 1))"
link add site$s up type veth peer name wan netns $(router "$s")
addr add 203.0.113.$((16 * s + 1))/28 dev site$s
route add 198.51.100.$((16 * s))/28 via 203.0.113.$((16 * s + 2))
END
}

make_router() {
  local s=$1 kind=$2 ns uplink
  ns=$(router "$s")
  [ -e "/run/netns/$ns" ] && return
  make_forwarding_namespace "$ns" &&
    router_rules "$s" "$kind" | in_router "$s" nft -f - &&
    ip link add "skl${NET}r$s" up master "$BRIDGE" type veth peer name admin netns "$ns" &&
    uplink=$(make_uplink "$s" "$kind") || return 1
  ip -n "$ns" -batch - <<END || return 1
link add lan up type bridge
addr add $(lan_address "$kind" "$s" 0) dev lan
link set wan up
addr add ${uplink% *} dev wan
route add default via ${uplink#* }
link set admin up
$(awk -v s="$s" -v net="$SUBNET" '$2 == s { print "addr add " net "." $1 "/24 dev admin" }' "$SITES")
END
  [ "$kind" != noudp ] || block_udp "$s"
}

make_sites() {
  local s kind
  if [ ! -e "/run/netns/$INTERNET" ]; then
    # Private addresses vanish without an answer, as on the internet.
    make_forwarding_namespace "$INTERNET" &&
      printf 'route add blackhole %s\n' 10.0.0.0/8 172.16.0.0/12 192.168.0.0/16 | ip -n "$INTERNET" -batch - || die 'cannot create the internet'
  fi
  while read -r s kind; do make_router "$s" "$kind" || die "cannot create site $s"; done < <(awk '$4 == 1 { print $2, $3 }' "$SITES")
}

connect_to_site() {
  local h=$1 s kind gateway
  s=$(site_of "$h") kind=$(kind_of "$h") gateway=$(lan_address "$kind" "$s" 0)
  ip -n "$(router "$s")" link add "h$h" up master lan type veth peer name eth0 netns "$(netns "$h")" &&
    configure_host "$h" "$(lan_address "$kind" "$s" "$(site_field "$h" 4)")" "${gateway%/*}"
}

remove_sites() {
  local ns
  for ns in $(ip netns list 2>/dev/null | awk '{print $1}' | grep -xE "skein-lab-$LAB-(r[0-9]+|internet)"); do
    ip netns pids "$ns" | xargs -r kill -9 2>/dev/null
    # The kernel removes the devices of a namespace later, and the next lab needs the name now.
    ip -n "$ns" link del admin 2>/dev/null
    ip netns del "$ns"
  done
}

# Within a site a split separates hosts; otherwise it separates their whole sites.
split_in_sites() {
  local x=$1 y=$2 s t from to
  s=$(site_of "$x") t=$(site_of "$y")
  if [ "$s" = "$t" ]; then
    in_router "$s" nft "add table bridge split; add chain bridge split forward { type filter hook forward priority -300; };
      add rule bridge split forward iifname h$x oifname h$y drop"
  else
    [[ "$(kind_of "$x") $(kind_of "$y")" != *inner* ]] || die 'an inner site cannot be split from another: use cut'
    from=$(prefixes "$s") to=$(prefixes "$t")
    in_internet nft "add table ip split; add chain ip split forward { type filter hook forward priority -300; };
      add rule ip split forward ip saddr { ${from/ /,} } ip daddr { ${to/ /,} } drop"
  fi
}

join_sites() {
  local s
  in_internet nft delete table ip split 2>/dev/null
  # shellcheck disable=SC2013 # a list of numbers
  for s in $(awk '$4 == 1 { print $2 }' "$SITES"); do in_router "$s" nft delete table bridge split 2>/dev/null; done
}

block_udp() { in_router "$1" nft 'flush chain ip router udp_filter; add rule ip router udp_filter meta l4proto udp drop'; }

cmd_udp() {
  need_sites; need_host "${1:-}"
  case ${2:-} in
    block) block_udp "$(site_of "$1")" ;;
    allow) in_router "$(site_of "$1")" nft flush chain ip router udp_filter ;;
    *) die 'udp needs a host, and block or allow' ;;
  esac
}

# The router forgets its connections together with its address, as after a reconnect of a home line.
cmd_renumber() {
  need_sites; need_host "${1:-}"
  local s old new
  [[ $(kind_of "$1") =~ public|cloud|inner ]] && die "host $1 is not behind a home router with a public address"
  s=$(site_of "$1") old=$(public_address "$1")
  new=203.0.113.$((16 * s + 2 + (${old##*.} - 16 * s - 1) % 13))
  printf '%s\n' "addr del $old/28 dev wan" "addr add $new/28 dev wan" "route replace default via 203.0.113.$((16 * s + 1))" |
    ip -n "$(router "$s")" -batch - || die "cannot renumber site $s"
  echo "$new"
}

# link_routing add|del SITE: sends the site's packets through the devices of its link. Each comes back from there, and must then pass.
link_routing() {
  local verb=$1 s=$2 prefix
  echo "rule $verb pref 100 iif down$s lookup main"
  echo "rule $verb pref 200 iif site$s lookup $((100 + s))"
  for prefix in $(prefixes "$s"); do echo "rule $verb pref 300 to $prefix lookup $((200 + s))"; done
}

start_link() {
  local s=$1 deadline=$((SECONDS + READY_TIMEOUT_S))
  # Ahead of the agents, or a busy machine would add a delay of its own.
  nsenter --net="/run/netns/$INTERNET" setsid nice -n -15 "$LAB_D/link" "$RUN/link$s" "up$s" "down$s" </dev/null >>"$RUN/link.log" 2>&1 &
  echo $! >"$RUN/link$s.pid"
  until ip -n "$INTERNET" link show "down$s" >/dev/null 2>&1; do
    [ $SECONDS -lt $deadline ] && kill -0 $! 2>/dev/null || die "the link did not start: $(tail -1 "$RUN/link.log")"
    sleep 0.02
  done
  ip -n "$INTERNET" -batch - <<END || die "cannot route site $s through its link"
link set up$s up txqueuelen 5000
link set down$s up txqueuelen 5000
route add default dev up$s table $((100 + s))
route add default dev down$s table $((200 + s))
END
}

cmd_link() {
  need_sites; need_host "${1:-}"
  local s delay=0 jitter=0 loss=0 mtu=1500
  [ "$(kind_of "$1")" != inner ] || die "the site of host $1 has no uplink of its own"
  s=$(site_of "$1")
  shift
  if [ $# = 0 ]; then
    [ -e "$RUN/link$s.used" ] || return 0
    link_routing del "$s" | ip -n "$INTERNET" -batch - && rm "$RUN/link$s.used"
    return
  fi
  while [ $# -gt 0 ]; do
    [[ $1 =~ ^--(delay|jitter|loss|mtu)$ && ${2:-} =~ ^[0-9]+(\.[0-9]+)?$ ]] ||
      die "link takes --delay MS, --jitter MS, --loss PERCENT and --mtu BYTES, not '$1 ${2:-}'"
    printf -v "${1#--}" %s "$2"
    shift 2
  done
  awk "BEGIN { print $delay / 2, $jitter / 2, $loss, $mtu }" >"$RUN/link$s.new" && mv "$RUN/link$s.new" "$RUN/link$s"
  if ip -n "$INTERNET" link show "down$s" >/dev/null 2>&1; then kill -HUP "$(cat "$RUN/link$s.pid")"; else start_link "$s"; fi
  [ -e "$RUN/link$s.used" ] || { link_routing add "$s" | ip -n "$INTERNET" -batch - && touch "$RUN/link$s.used"; }
}

cmd_internet() { need_sites; [ $# -gt 0 ] || die 'internet needs a command'; exec nsenter --net="/run/netns/$INTERNET" "$@"; }

cmd_router() {
  need_sites; need_host "${1:-}"
  [ $# -gt 1 ] || die 'router needs a host and a command'
  exec nsenter --net="/run/netns/$(router "$(site_of "$1")")" "${@:2}"
}
