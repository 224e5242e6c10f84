// The health of the cluster, which the header shows in every view.

import {errorMessageOf, get, poll} from './api.js';
import {$, dot, updateChildren} from './dom.js';
import {duration, formatCount, plural, second} from './format.js';
import {updateClockSkew} from './time.js';

// The last reply of /v1/cluster, or null.
export let cluster = null;
// Asks for the health at once.
export let refreshCluster = () => {};

// The tone and the text of a node's state.
export function stateOf(node) {
  if (!node.reachable) return ['bad', 'not responding'];
  if (node.disk_full) return ['bad', 'disk full'];
  if (node.percent_rebuilt !== undefined) return ['warn', `rebuilding ${node.percent_rebuilt} %`];
  if (node.draining) return ['warn', 'draining'];
  return ['good', `${formatCount(node.lag_entries)} behind`];
}

export function clusterHealth({nodes, groups, failure_tolerance: spare}) {
  const all = plural(nodes.length, 'node');
  const unreachable = nodes.filter(node => !node.reachable).length;
  const leaderless = groups.filter(group => !group.leader && !group.starting).length;
  const wrongClock = nodes.find(node => Math.abs(node.clock_offset_ms) >= 1000);
  const full = nodes.find(node => node.disk_full);
  const renewal = nodes.find(node => node.certificate?.error);
  const rebuilding = nodes.some(node => node.percent_rebuilt !== undefined);
  const loses = spare > 0 ? `can lose ${spare}` : 'can lose none';
  if (spare < 0) return ['bad', `${unreachable} of ${all} unreachable: appends are refused`];
  if (leaderless) return ['bad', `${plural(leaderless, 'group')} without a leader`];
  if (full) return ['bad', `the disk of node ${full.node} is full`];
  if (unreachable) return ['warn', `${unreachable} of ${all} unreachable · ${loses}`];
  if (wrongClock) {
    const off = duration(Math.round(Math.abs(wrongClock.clock_offset_ms) / second) * second);
    return ['warn', `the clock of node ${wrongClock.node} is off by ${off}`];
  }
  if (renewal) return ['warn', `node ${renewal.node} needs a new TLS certificate`];
  if (rebuilding || (nodes.length > 2 && spare === 0)) return ['warn', `${all} · ${loses} yet`];
  return ['good', nodes.length === 1 ? all : `${all} · ${loses}`];
}

function showHealth([tone, text], tones) {
  $('health').dataset.tone = tone;
  updateChildren($('health-text'), text);
  updateChildren($('health-dots'), tones.slice(0, 9).map(dot));
}

// Polls until `signal` is aborted, and calls `changed` after each reply.
export function watchCluster(signal, changed) {
  refreshCluster = poll(signal, 4 * second, async request => {
    try {
      const response = await get('v1/cluster', request);
      updateClockSkew(response);
      cluster = await response.json();
      showHealth(
        clusterHealth(cluster),
        cluster.nodes.map(node => stateOf(node)[0]),
      );
      changed();
    } catch (error) {
      if (!request.aborted) showHealth(['bad', errorMessageOf(error)], ['bad']);
    }
  });
}
