// The page: which view there is, and when it is drawn again.
//
//   store.js    what is known of the cluster, and when it is asked for; api.js sends the requests
//   dom.js      elements from data; no other file makes any
//   words.js    words, figures and times for people; routes.js has the addresses of the views
//   verdict.js  is all well?              picture.js  hosts and guests; rows.js draws those in sight
//   charts.js   the last hour             events.js   events and alarms
//   deaths.js   if a host died            guest.js, failover.js, host.js  one of them
//   orders.js   what may be ordered, in the dialog and the notices of dialog.js; actions.js has the buttons
//
// The page judges nothing. Conditions, counts, next steps and possible actions all come from the API.

import {get} from './api.js';
import {h, patch, say} from './dom.js';
import {alarmList, eventList} from './events.js';
import {at} from './words.js';
import {charts, slowest} from './charts.js';
import {deathCards, deathView, forecast, forecastQuestions, networkCard} from './deaths.js';
import {guestQuestions, guestView} from './guest.js';
import {here} from './routes.js';
import {hostQuestions, hostView} from './host.js';
import {known, question, show, soon, start} from './store.js';
import {isSmall, picture} from './picture.js';
import {verdict} from './verdict.js';

const main = document.getElementById('main');
const allHistory = question('history', () => get('/v1/history'));

const heading = (text) => h('h1', {id: 'title', tabindex: '-1'}, text);
const alarms = (most) =>
  h('section', {class: 'card', key: 'alarms'}, h('h2', null, 'Alarms'), alarmList(known, most));
const lastHour = () => charts(known.view.history, Boolean(known.status.leader) && !known.lost);
// banner repeats the summary above another view, unless all is well.
const banner = () => !known.status.summary.healthy && verdict(known, false);

const views = {
  '': {
    name: 'Cluster',
    questions: () => [allHistory, ...forecastQuestions(() => isSmall(known))],
    draw: () => [
      verdict(known, true),
      h(
        'div',
        {class: 'overview' + (isSmall(known) ? ' few' : '')},
        h(
          'div',
          null,
          h('section', {id: 'picture', own: true}),
          isSmall(known) &&
            known.status.protections.length > 0 &&
            h(
              'section',
              {class: 'below'},
              h('h2', null, 'Failure impact'),
              deathCards(forecast('deaths'), known.status.nodes, 'h3'),
              networkCard(forecast('network'), 'h3'),
            ),
        ),
        h(
          'aside',
          {'aria-label': 'Recent activity'},
          known.alarms && known.alarms.length > 0 && alarms(5),
          h('section', {class: 'card hour', key: 'hour'}, h('h2', null, 'Last hour'), lastHour()),
          h(
            'section',
            {class: 'card', key: 'events'},
            h('h2', null, h('a', {href: '#events'}, 'Events')),
            eventList(known.events, 8),
          ),
        ),
      ),
    ],
    then: () => picture(document.getElementById('picture'), known),
  },
  hour: {
    name: 'Performance',
    questions: () => [allHistory],
    draw: () => [
      banner(),
      heading('Performance'),
      h(
        'p',
        {class: 'lead'},
        'The last hour. Latency and time paused are those of the worst guest. Traffic is the total for all guests.',
      ),
      h('section', {class: 'card big'}, lastHour()),
      slowest(known.status.protections),
    ],
  },
  events: {
    name: 'Events',
    questions: () => [],
    draw: () => [
      banner(),
      heading('Events'),
      alarms(),
      h(
        'section',
        {class: 'card'},
        h('h2', null, 'Event log'),
        eventList(known.events, 300),
        known.status.events_since &&
          h('p', {class: 'none'}, `Routine events before ${at(known.status.events_since)} may have been discarded.`),
      ),
    ],
  },
  'if-dead': {
    name: 'Failure impact',
    questions: () => forecastQuestions(),
    draw: () => [
      banner(),
      heading('Failure impact'),
      h('p', {class: 'lead'}, 'What would happen to the protected guests if a host or the network failed now.'),
      deathView(forecast('deaths'), known.status.nodes),
      networkCard(forecast('network'), 'h2'),
    ],
  },
  // These show their own faults, but without a leader they are only the last known state.
  guest: {questions: guestQuestions, draw: (name) => [!known.status.leader && banner(), guestView(name)]},
  host: {questions: hostQuestions, draw: (name) => [!known.status.leader && banner(), hostView(name)]},
};

let shown = null; // the address of what is drawn

function connection() {
  const {lost, asOf} = known;
  document.body.classList.toggle('old', Boolean(lost && asOf));
  patch(
    document.getElementById('lost'),
    lost &&
      h(
        'div',
        {class: 'lost'},
        h(
          'strong',
          null,
          lost.error.away ? 'Connection lost' : 'Cannot load the cluster status',
          asOf > 0 && ` at ${at(lost.since)}`,
        ),
        ': ',
        h('bdi', null, lost.error.message),
        lost.error.advice && ['; ', h('bdi', null, lost.error.advice)],
        '. ',
        asOf > 0 && `Showing data from ${at(asOf)}.`,
      ),
  );
  const source = known.status && say` via ${known.status.node}`;
  const label = lost ? 'Last updated ' : known.status?.leader ? 'Updated ' : 'No leader; last known state as read at ';
  patch(document.getElementById('asof'), asOf > 0 && [label, at(asOf), source]);
}

function draw() {
  connection();
  const {view, name} = here();
  const v = Object.hasOwn(views, view) ? views[view] : views[''];
  if (known.lost) document.title = 'Cluster unreachable (!) – hamgr';
  if (!known.status) return known.lost && patch(main);
  if (!known.lost) document.title = (name || v.name) + (known.status.summary.healthy ? '' : ' (!)') + ' – hamgr';
  patch(main, h('div', {key: location.hash, class: 'view of-' + (view || 'all')}, v.draw(name)));
  if (v.then) v.then();
}

const places = new Map(); // how far each view was scrolled, for the way back
let followed = false; // a link, not the way back

function turn() {
  const {view, name} = here();
  const v = Object.hasOwn(views, view) ? views[view] : views[''];
  show(v.questions(name));
  for (const a of document.querySelectorAll('nav a')) {
    if (a.hash.slice(1) === (v === views[''] ? '' : view)) a.setAttribute('aria-current', 'page');
    else a.removeAttribute('aria-current');
  }
  draw();
  if (shown !== null) {
    scrollTo(0, followed ? 0 : places.get(location.hash) || 0);
    document.getElementById('title')?.focus({preventScroll: true});
  }
  [shown, followed] = [location.hash, false];
}

addEventListener('click', (e) => {
  const a = e.target.closest && e.target.closest('a[href^="#"]');
  if (a) [followed] = [true, places.set(location.hash, scrollY)];
});
document.getElementById('skip').onclick = (e) => {
  e.preventDefault(); // the address says which view there is
  main.focus();
};
addEventListener('hashchange', turn);
addEventListener('resize', draw);
addEventListener('visibilitychange', () => document.hidden || soon());
history.scrollRestoration = 'manual';
turn();
start(draw);
