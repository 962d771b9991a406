/** Deployments from Git, and published ports behind a real ufw. */
import { composeFile, IMAGE } from '../../e2e/harness/git.js';
import { GitServer, type Changes, type Clone } from '../../e2e/harness/git-server.js';
import { app, inTurn, ROLLED_OUT, type Act, type Suite } from './case.js';

const server = new GitServer();
let clone: Clone;
const push =
  (changes: Changes): Act =>
  () =>
    clone.push(changes);
const project = (more = {}) =>
  composeFile({ web: { image: IMAGE, command: 'sleep 9999', stop_grace_period: '0s', ...more } });

export const publishing: Suite = {
  hosts: 1,
  async prepare({ cluster, cleanUps }) {
    await server.start(cluster.lab.address(1).replace(/\d+$/, '254'));
    cleanUps.push(() => server.stop());
    clone = await server.create('home');
  },
  cases: [
    {
      when: 'a pushed file has a mistake',
      provoke: inTurn(
        push({ 'stacks/shop/compose.yaml': project() }),
        (site) => site.shell(`skein git add home ${server.flags('home').join(' ')} --path 'stacks/*' --interval 5s`),
        push({ 'stacks/shop/compose.yaml': project({ depends_on: ['missing'] }) }),
      ),
      expect: { GitDeploymentFailed: [/compose\.yaml.*missing/, /Push a fix/] },
      fix: inTurn("printed 'skein git logs' | grep missing", push({ 'stacks/shop/compose.yaml': project() })),
    },
    {
      when: 'a new project is pushed',
      provoke: push({ 'stacks/wiki/compose.yaml': project() }),
      expect: { GitSourceIncomplete: [/does not deploy \S*wiki/, /to admit them/] },
      fix: 'printed skein; command kubectl -n wiki rollout status deployment/web',
    },
    {
      when: 'the repository is renamed',
      provoke: (site) => site.shell(`mv ${server.file('team')}/{home,house}.git`),
      expect: { GitSourceUnreadable: [/404|not found|no such repo/i, /change the settings/] },
      fix: (site) => site.shell(`printed skein '${server.flags('house').join(' ')}'`),
    },
    {
      when: "an Ingress's host is given to another project",
      provoke: 'kubectl create ingress moved --rule moved.test/=app:80; skein host move moved.test other',
      expect: { HostConflict: [/moved\.test belongs to another namespace/, /skein host move/] },
      fix: 'printed skein; kubectl delete ingress moved',
    },
    {
      when: 'a port is published that ufw closes',
      provoke: `skein git remove home --yes; ${app()}${ROLLED_OUT}
        ufw allow 6443,7443,10250/tcp; ufw allow 8472/udp; ufw --force enable
        kubectl expose deployment app --port 5432 --type LoadBalancer`,
      expect: {
        NodeFirewallClosesPorts: [/ufw closes 5432\/tcp \(default\/app.*`ufw allow 5432\/tcp`/, /Open them there/],
      },
      fix: 'ufw allow 5432/tcp',
    },
    {
      when: 'a port is published on which a program listens',
      provoke: `ufw allow 2222/tcp; busybox httpd -f -p 2222 >/dev/null 2>&1 & echo $! >program.pid
        until ss -Hltn | grep -q :2222; do sleep 0.1; done
        kubectl expose deployment app --name taken --port 2222 --type LoadBalancer`,
      expect: { NodePublishedPortInUse: [/programs listen on 2222\/tcp \(default\/taken/, /stop these programs/] },
      fix: 'kill "$(cat program.pid)"',
    },
    {
      when: "nftables is missing for the firewall's rules",
      provoke: 'uninstall nft; ufw allow 5433/tcp',
      expect: { NodeFirewallUnenforced: [/nft/, /Install nftables/] },
      fix: 'reinstall nft',
    },
  ],
};
