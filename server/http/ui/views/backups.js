// The view of scheduled backups, as the nodes report them.

import {getJson} from '../lib/api.js';
import {toneOf} from '../lib/cluster.js';
import {make} from '../lib/dom.js';
import {duration, exactDuration} from '../lib/format.js';
import {fullTime, now} from '../lib/time.js';
import {
  badge, card, copyable, emptyState, heading, notice, sentence, table, tiles, watch,
} from './parts.js';

const newestText = backup => (backup.exists ? `${duration(backup.age_ms)} ago` : 'None yet');

// Returns [text, tone].
function backupState({reachable, backup}) {
  if (!reachable) return ['not responding', 'bad'];
  if (!backup) return ['not configured', 'warn'];
  if (backup.progress) return ['running', 'good'];
  if (backup.error) return ['failed', 'bad'];
  return ['idle', ''];
}

function backupDetail({reachable, backup}, url) {
  if (reachable && !backup)
    return 'No backups run while this node is the metadata leader. Set backup.url on it.';
  const elsewhere = backup && backup.url !== url && `uses another location, ${backup.url}`;
  return [backup?.progress, backup?.error, elsewhere].filter(Boolean).map(sentence).join('. ');
}

export function mount(element, signal) {
  element.append(
    heading({title: 'Backups', text: 'The metadata leader backs up the cluster on a schedule.'}),
  );
  watch(element, signal, async request => {
    const {backup, nodes, problems = []} = await getJson('v1/cluster', request);
    if (!backup) {
      return card(
        null,
        emptyState(
          'No backups are scheduled',
          'Give every node the same directory or S3 bucket. After the first backup, only new records are copied.',
          copyable('logd --backup-url s3://BUCKET/lignum --backup-interval 6h'),
        ),
      );
    }
    const running = nodes.find(node => node.backup?.progress);
    const ofBackups = problems.filter(({code}) => code.startsWith('backup_'));
    const due = backup.exists ? backup.interval_ms - backup.age_ms : 0;
    return [
      tiles(
        [
          'Last complete backup',
          newestText(backup),
          ofBackups.some(({code}) => code === 'backup_overdue')
            ? 'overdue'
            : backup.exists && `began ${fullTime(now() - backup.age_ms)}`,
          ofBackups.length || backup.exists ? toneOf(ofBackups) : '',
        ],
        [
          'Next backup',
          running ? 'Running' : due > 0 ? `in ${duration(due)}` : 'Due',
          running ? running.backup.progress : `every ${exactDuration(backup.interval_ms)}`,
        ],
        ['Location', /^s3:/.test(backup.url) ? 'S3' : 'Directory', backup.url],
      ),
      ofBackups.map(problem => notice(sentence(problem.message), toneOf([problem]))),
      card(
        'Nodes',
        table(
          [
            ['Node', node => `Node ${node.node}`],
            ['State', node => badge(...backupState(node))],
            ['Newest backup', node => node.backup && newestText(node.backup)],
            ['Details', node => backupDetail(node, backup.url), 'wide'],
          ],
          nodes,
          {keyOf: ({node}) => node},
        ),
      ),
      card(
        'Restoring',
        make(
          'div',
          {class: 'card-body'},
          make(
            'p',
            {},
            'A restore creates a new cluster, so it runs on the command line: see docs/operating/backup.md. To list the backups:',
          ),
          copyable(`logctl backups ls ${backup.url}`),
        ),
      ),
    ];
  });
}
