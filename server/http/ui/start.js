// Starts the page, once app.js and pipelines.js have defined everything.

setInterval(() => {
  if (document.hidden) return;
  if (isLive()) drawChart();
  const hasNewRows = fieldSample.size !== rows.length || fieldSample.newest !== rows.at(-1);
  if (hasNewRows && !isPanelHovered()) sampleFields();
  else showFields();
  refreshResult();
  const rate = arrived - arrivedBefore;
  arrivedBefore = arrived;
  if ($('live').dataset.state === 'live') {
    $('live-text').textContent = rate ? `Live ${formatCompact(rate)}/s` : 'Live';
  }
}, second);
function showAddress() {
  denied = '';
  readAddress();
  show();
}
addEventListener('popstate', showAddress);
if (narrow.matches) showSide(false);
showUser();
showAddress();
pollCluster();
pollStreams();
