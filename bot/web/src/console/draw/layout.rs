//! The layout of all pages, with the menu.

use super::{icon, parts::severity_pill, prose::prose};
use crate::console::assets;
use crate::console::auth::viewer::Viewer;
use crate::console::menu::Menu;
use app::address;
use app::cards::visible;
use maud::{DOCTYPE, Html, html};

/// The current page's entry in the menu.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CurrentPage<'a> {
    Home,
    Room(&'a str),
    Incidents,
    Requests,
    Calendar,
    Clusters,
    Capacity,
    Releases,
    Inspections,
    Drills,
    Rules,
    Policy,
    Audit,
    Help,
    /// The search page, which has no entry in the menu.
    Search,
}

/// A page in the menu, with its path and its name.
type MenuEntry = (CurrentPage<'static>, &'static str, &'static str);

/// The groups of entries below the rooms.
const GROUPS: [(&str, [MenuEntry; 4]); 3] = [
    (
        "Activity",
        [
            (CurrentPage::Incidents, "/incidents", "Incidents"),
            (CurrentPage::Requests, "/requests", "Requests"),
            (CurrentPage::Calendar, "/calendar", "Calendar"),
            (CurrentPage::Drills, "/drills", "Drills"),
        ],
    ),
    (
        "Workloads",
        [
            (CurrentPage::Clusters, "/clusters", "Clusters"),
            (CurrentPage::Capacity, "/capacity", "Capacity"),
            (CurrentPage::Releases, "/releases", "Releases"),
            (CurrentPage::Inspections, "/inspections", "Inspections"),
        ],
    ),
    (
        "Reference",
        [
            (CurrentPage::Rules, "/rules", "Rules"),
            (CurrentPage::Policy, "/policy", "Policy"),
            (CurrentPage::Audit, "/audit", "Audit"),
            (CurrentPage::Help, "/help", "Commands"),
        ],
    ),
];

/// Returns the path and name of each page in the menu, without the rooms.
pub fn pages() -> impl Iterator<Item = (&'static str, &'static str)> {
    let entries = GROUPS.into_iter().flat_map(|(_, entries)| entries);
    [("/", "Home")].into_iter().chain(entries.map(|(_, path, name)| (path, name)))
}

/// Maximum number of urgent entries in the menu. A link leads to the others.
const MAX_NEEDS: usize = 6;

/// Draws a page for a person who is signed in.
pub fn page(title: &str, here: CurrentPage<'_>, viewer: &Viewer, main: Html) -> Html {
    let class = match here {
        CurrentPage::Room(_) => "page room-page",
        CurrentPage::Home => "page home",
        _ => "page",
    };
    let count = viewer.menu.needs.len();
    let title = if count > 0 { format!("({count}) {title}") } else { title.to_string() };
    document(
        &title,
        class,
        html! {
            a.skip href="#main" { "Skip to content" }
            header.rail {
                a.brand href="/" { (icon::petrel()) span { "Petrel" } }
                a.search href="/search" data-search aria-current=[(here == CurrentPage::Search).then_some("page")] {
                    "Search" kbd.scripted data-keys { "Ctrl K" }
                }
                (menu(&viewer.menu, Some(here)))
                form.me method="post" action="/sign-out" {
                    input type="hidden" name="csrf" value=(viewer.csrf);
                    p {
                        strong data-me { (visible::line(&viewer.name)) }
                        @if !viewer.groups.is_empty() { span { (visible::line(&viewer.groups.join(", "))) } }
                    }
                    button.button.quiet { "Sign out" }
                }
            }
            main id="main" tabindex="-1" { (main) }
            // The script opens this dialog. Without the script, the menu links to the search page.
            dialog id="search" aria-label="Search" {
                form action="/search" role="search" {
                    label { span.hush { "Search" } input type="search" name="q" autocomplete="off" maxlength="100" placeholder="Workloads, incidents, requests, commands"; }
                }
                div data-results {}
            }
        },
    )
}

/// Draws the menu, and marks `here` as the current page. If `here` is `None`, as in live updates,
/// the browser's script marks the page.
pub fn menu(menu: &Menu, here: Option<CurrentPage<'_>>) -> Html {
    let current = |entry: CurrentPage<'_>| (here == Some(entry)).then_some("page");
    html! {
        div.menu id="menu" data-count=(menu.needs.len()) {
            @let is_empty = menu.needs.is_empty() && menu.news.is_empty();
            section.needs.none[is_empty] aria-label="Needs you" {
                p.top { a href="/" { "Needs you" } @if !menu.needs.is_empty() { span.count { (menu.needs.len()) } } }
                @if is_empty { p { "Nothing right now" } } @else { ul {
                    // Keep the rest as hidden entries, because the script notifies of each one.
                    @for (index, need) in menu.needs.iter().chain(&menu.news).enumerate() {
                        li hidden[(MAX_NEEDS..menu.needs.len()).contains(&index)] { a href=(need.link) data-need {
                            @if let Some(severity) = need.severity { (severity_pill(severity)) " " }
                            strong { (prose(&need.verb)) ":" } " " (visible::line(&need.what))
                            @if !need.cluster.is_empty() { " in " (visible::line(&need.cluster)) }
                            @if let Some(why) = &need.why { " (“" (visible::line(why)) "”)" }
                        } }
                    }
                } }
                @if let Some(next) = menu.needs.get(MAX_NEEDS) {
                    a href=(if next.severity.is_some() { "/incidents" } else { "/" }) {
                        (menu.needs.len() - MAX_NEEDS) @if menu.unchecked > 0 { "+" } " more"
                    }
                }
                button.button.quiet type="button" data-notify hidden { "Notify me" }
            }
            nav aria-label="main" {
                a href="/" aria-current=[current(CurrentPage::Home)] { "Home" }
                @for (room, is_new) in &menu.rooms {
                    @let is_here = here == Some(CurrentPage::Room(room));
                    a.room.new[*is_new && !is_here] href=(address::room(room)) aria-current=[current(CurrentPage::Room(room))] {
                        "#" (room) @if *is_new && !is_here { span.hush { " (new messages)" } }
                    }
                }
                @for (group, entries) in GROUPS {
                    div.group role="group" aria-label=(group) {
                        p aria-hidden="true" { (group) }
                        @for (entry, path, name) in entries { a href=(path) aria-current=[current(entry)] { (name) } }
                    }
                }
            }
        }
    }
}

/// Draws a page without a menu, for people who are not signed in.
pub fn bare(title: &str, main: Html) -> Html {
    document(title, "bare", html! { main id="main" { (main) } })
}

/// Draws a page that redirects immediately. Browsers omit the session cookie (`SameSite=Strict`)
/// when they follow a link from a chat, but send it after this redirect.
pub fn hop(to: &str) -> Html {
    html! {
        (DOCTYPE)
        html lang="en" {
            head { meta charset="utf-8"; meta http-equiv="refresh" content={ "0;url=" (to) }; title { "Petrel" } }
            body { a href=(to) { "Continue" } }
        }
    }
}

fn document(title: &str, class: &str, body: Html) -> Html {
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta name="color-scheme" content="light dark";
                title { (visible::line(title)) " · Petrel" }
                @for name in ["uplot.css", "console.css"] { link rel="stylesheet" href=(assets::path(name)); }
                link rel="icon" type="image/svg+xml" href=(assets::path("petrel.svg"));
                @for name in ["console.js", "search.js", "typing.js", "uplot.js", "charts.js"] {
                    script src=(assets::path(name)) defer {}
                }
            }
            body class=(class) { (body) }
        }
    }
}
