// The health of the cluster, which the header shows in every view.

import {errorMessageOf, get, poll} from './api.js';
import {$, dot, updateChildren} from './dom.js';
import {plural, second} from './format.js';
import {updateClockSkew} from './time.js';

// The last reply of /v1/cluster, or null.
export let cluster = null;
// Asks for the health at once.
export let refreshCluster = () => {};

// During an upgrade, a load balancer may have passed the request to a node of version 1.0.0.
export function withProblems(status) {
  const message = ['an older node has answered', ...status.warnings].join('; ');
  const remedy = "'logctl status' has the full list.";
  return {problems: [{code: 'upgrade_pending', nodes: [], hosts: [], message, remedy}], ...status};
}

// The tone for a list of problems, which the server sorts by severity.
export const toneOf = ([worst]) => (!worst ? 'good' : worst.severity === 'error' ? 'bad' : 'warn');
export const nodeTone = ({node, state}, problems) =>
  state === 'ok' ? 'good' : toneOf(problems.filter(problem => problem.nodes.includes(node)));

// Returns the tone and a short text.
export function clusterHealth({nodes, problems, failure_tolerance: spare}) {
  const [worst, ...others] = problems;
  const parts = worst
    ? [worst.code.replaceAll('_', ' '), others.length && `${others.length} more`]
    : [plural(nodes.length, 'node'), nodes.length > 1 && `can lose ${spare || 'none'}`];
  if (worst?.hosts.length === 1) parts[0] += `: ${worst.hosts[0]}`;
  return [toneOf(problems), parts.filter(Boolean).join(' · ')];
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
      cluster = withProblems(await response.json());
      showHealth(
        clusterHealth(cluster),
        cluster.nodes.map(node => nodeTone(node, cluster.problems)),
      );
      changed();
    } catch (error) {
      if (!request.aborted) showHealth(['bad', errorMessageOf(error)], ['bad']);
    }
  });
}
