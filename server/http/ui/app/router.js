// Shows the view that the URL names: #/VIEW, #/VIEW/NAME, or else the search.
//
// A view is a module that exports mount(element, signal, {name, parameters}). It fills the element,
// and stops its requests and timers when the signal is aborted.

import {$, icon, make, makeMenu, updateChildren} from '../lib/dom.js';

const kViews = {
  search: 'Search',
  alerts: 'Alerts',
  streams: 'Streams',
  consumers: 'Consumers',
  cluster: 'Cluster',
  users: 'Users',
  backups: 'Backups',
};

let mounted = new AbortController();
// The link to the search returns to where the user has left it.
let searchHash = '#';

function routeOf(hash) {
  const [, view, name, query] = hash.match(/^#\/(\w+)(?:\/([^?]*))?(?:\?(.*))?$/) || [];
  if (!Object.hasOwn(kViews, view)) return {view: 'search'};
  // Unlike decodeURIComponent(), this accepts an invalid escape.
  const decoded = new URLSearchParams(
    `name=${(name || '').replace(/[+&]/g, encodeURIComponent)}`,
  ).get('name');
  return {view, name: decoded || undefined, parameters: new URLSearchParams(query)};
}

function showNavigation(current) {
  for (const box of [$('views'), $('views-menu')]) {
    updateChildren(
      box,
      Object.entries(kViews).map(([view, title]) =>
        make(
          'a',
          {
            href: view === 'search' ? searchHash : `#/${view}`,
            'data-view': view,
            'aria-current': view === current ? 'page' : null,
          },
          icon(view),
          title,
        ),
      ),
    );
  }
  $('views-text').textContent = kViews[current];
}

export function closeView() {
  mounted.abort();
  $('search').hidden = $('console').hidden = true;
  $('console').replaceChildren();
}

export async function showView() {
  const {view, ...route} = routeOf(location.hash);
  mounted.abort();
  const {signal} = (mounted = new AbortController());
  const isSearch = view === 'search';
  const element = isSearch ? $('search') : make('div', {class: 'view stack', 'data-view': view});
  showNavigation(view);
  document.title = [route.name, !isSearch && kViews[view], 'Lignum'].filter(Boolean).join(' · ');
  let module;
  try {
    module = await import(isSearch ? '../search/search.js' : `../views/${view}.js`);
  } catch (error) {
    reportError(error);
  }
  if (signal.aborted) return;
  const isShown = isSearch && Boolean(module);
  $('search').hidden = $('help-button').hidden = !isShown;
  $('console').hidden = isShown;
  // A browser does not try again to load a module.
  const failed = make(
    'div',
    {class: 'empty'},
    make('h2', {}, 'Cannot load this view'),
    make('button', {class: 'framed', onclick: () => location.reload()}, 'Reload the page'),
  );
  $('console').replaceChildren(isShown ? '' : module ? element : failed);
  $('console').scrollTop = 0;
  if (!isShown && !document.querySelector('dialog[open]'))
    $('console').focus({preventScroll: true});
  module?.mount(element, signal, route);
}

addEventListener('hashchange', ({oldURL}) => {
  const {hash} = new URL(oldURL);
  if (routeOf(hash).view === 'search') searchHash = hash || '#';
  if (!$('login').open) showView();
});
makeMenu($('views-menu'), $('views-button'));
$('views-menu').onclick = () => $('views-menu').hidePopover();
