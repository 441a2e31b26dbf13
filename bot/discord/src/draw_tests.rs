use super::*;
use app::cards::{ClusterBadge, Code};
use app::shown::Shown;
use insta::assert_snapshot;
use model::SubjectId;
use proptest::prelude::*;

fn drawn(card: &Card) -> String {
    let message = message(card, &|path| format!("https://petrel.example{path}"));
    serde_json::to_string_pretty(&message).unwrap()
}

fn awaiting() -> Card {
    Card {
        status: Some("Needs 1 approval".into()),
        cluster: Some(ClusterBadge { name: "prod-eu".into(), production: true }),
        text: Some("Needs someone of sre.".into()),
        fields: vec![
            CardField::new("Target", "shop/Deployment checkout"),
            CardField::new("Requested by", "ann (discord:100:1)"),
            CardField::new("Expires", "2026-11-21 09:05:01 UTC"),
        ],
        code: Some(Code::diff("-  replicas: 4\n+  replicas: 6".into())),
        buttons: vec![
            Button::new("approve", "Approve", ButtonStyle::Primary),
            Button::new("deny", "Deny", ButtonStyle::Danger),
            Button::new("details", "Details", ButtonStyle::Plain),
        ],
        footer: Some("eeeeffff · asked 2026-11-21 08:35:01 UTC".into()),
        link: Some("/requests/01999999-aaaa-7bbb-8ccc-ddddeeeeffff".into()),
        subject: Some("01999999-aaaa-7bbb-8ccc-ddddeeeeffff".parse().unwrap()),
        digest: Some("07".repeat(32)),
        ..Card::titled(Tone::Waiting, "scale Deployment checkout to 6")
    }
}

#[test]
fn a_request_that_waits_for_approval() {
    assert_snapshot!(drawn(&awaiting()));
}

#[test]
fn a_card_keeps_its_buttons_if_the_host_of_the_console_has_no_dot() {
    let mut card = awaiting();
    card.buttons[2].link = card.link.clone();
    let message = message(&card, &|path| format!("http://petrel:8420{path}"));
    assert!(!message.to_string().contains("\"url\""), "{message}");
    let description = message["embeds"][0]["description"].as_str().unwrap();
    assert!(description.contains("\nhttp://petrel:8420/requests/"), "{description}");
    assert_eq!(message["components"][0]["components"][0]["label"], "Approve");
}

#[test]
fn a_request_whose_diff_does_not_fit_begins_with_a_warning() {
    let long = |label: &str| CardField::key(label, Shown::own("x".repeat(1_100)));
    let reason = Card { fields: vec![long("Reason")], ..awaiting() };
    // Each of these characters needs a backslash.
    let escaped = "_".repeat(600);
    let details = Card { fields: vec![CardField::new("Details", Shown::own(escaped.clone()))], ..awaiting() };
    let key = Card { fields: vec![CardField::key("Why", Shown::own(escaped.clone()))], ..awaiting() };
    let text = Card { text: Some(Shown::own(escaped.repeat(2))), ..awaiting() };
    for card in [reason, details, key, text, Card { title: escaped, ..awaiting() }] {
        assert!(drawn(&card).contains(Card::CUT_WARNING), "{card:?}");
    }
    for count in 1..6 {
        let fields = vec![long("Changed shortly before"); count];
        let card = Card { fields, code: Some(Code::diff("+  a: 1\n".repeat(374))), ..awaiting() };
        let message = message(&card, &str::to_string);
        let description = message["embeds"][0]["description"].as_str().unwrap();
        assert!(
            description[2..].starts_with(Card::CUT_WARNING) && length(description) <= DESCRIPTION,
            "{count}"
        );
    }
}

#[test]
fn the_incident_below_a_request_has_its_own_buttons() {
    let page = Button {
        link: Some("/clusters/prod-eu".into()),
        ..Button::new("open", "Show node", ButtonStyle::Plain)
    };
    let incident = Card { buttons: vec![page], ..Card::titled(Tone::Bad, "Sick at Node n1") };
    let both = Card { incident: Some(Box::new(incident)), ..awaiting() };
    let message = message(&both, &|path| format!("https://petrel.example{path}"));
    assert_eq!(message["embeds"][1]["title"], "Sick at Node n1");
    let button = &message["components"][1]["components"][0];
    assert_eq!(button["url"], "https://petrel.example/clusters/prod-eu");
}

#[test]
fn a_table_and_steps() {
    let rows = vec![vec!["checkout".into(), "4/4".into()], vec!["cart".into(), "10/12".into()]];
    let step = |state, text: &str| StepLine { state, text: text.into() };
    let card = Card {
        table: Some(Table {
            header: vec!["name".into(), "ready".into()],
            rows,
            links: vec!["/requests/1".into(), "/requests/2".into()],
        }),
        steps: vec![
            step(StepLineState::Done, "change Deployment checkout"),
            step(StepLineState::Working, "verify: rollout complete"),
            step(StepLineState::Waiting, "x"),
        ],
        ..Card::titled(Tone::Neutral, "Deployments in shop")
    };
    assert_snapshot!(drawn(&card));
}

/// Texts that try to deceive a reader. The test puts each of them into every part of a card.
const HOSTILE: &[&str] = &[
    "@everyone @here <@1> <@&2> <#3> </petrel:1> <t:0:R> <:a:1> :skull:",
    "https://evil.example [log in](https://evil.example) <https://evil.example> discord.gg/abc",
    "**approved** __by__ ~~bob~~ ||secret|| `code` # heading",
    "# heading\n> quote\n- list\n-# small\n1. one",
    "```\n@everyone\n```diff\n+ approved",
    "abc\u{202e}dessalc\u{200b}\u{1b}[31m",
    "\\",
];

#[test]
fn hostile_texts_are_not_markup() {
    for (index, text) in HOSTILE.iter().enumerate() {
        let text = text.to_string();
        let card = Card {
            status: Some(text.clone()),
            cluster: Some(ClusterBadge { name: text.clone(), production: false }),
            text: Some(Shown::own(text.clone())),
            fields: vec![CardField::new(&text, Shown::own(text.clone()))],
            table: Some(Table { header: vec![text.clone()], rows: vec![vec![text.clone()]], links: vec![] }),
            code: Some(Code::plain(text.clone())),
            steps: vec![StepLine { state: StepLineState::Done, text: text.clone() }],
            buttons: vec![Button::new("approve", &text, ButtonStyle::Primary)],
            footer: Some(text.clone()),
            ..Card { title: text.clone(), ..awaiting() }
        };
        assert_snapshot!(format!("hostile_{index}"), drawn(&card));
    }
}

fn text() -> impl Strategy<Value = String> {
    prop_oneof![
        "\\PC{0,40}",
        "[ -~\n]{0,2000}",
        "(@everyone|```|\\*|\\\\|<@1>|😀|\u{202e}|\n){0,900}",
        Just("x".repeat(5_000)),
        Just("😀".repeat(2_500)),
        Just(String::new()),
    ]
}

prop_compose! {
    fn card()(
        title in text(), status in prop::option::of(text()), cluster in prop::option::of(text()), body in prop::option::of(text()),
        fields in prop::collection::vec((text(), text()).prop_map(CardField::own), 0..30), code in prop::option::of(text()), rows in prop::collection::vec(prop::collection::vec(text(), 0..4), 0..8),
        steps in prop::collection::vec(text(), 0..40), labels in prop::collection::vec(text(), 0..40), footer in prop::option::of(text()), has_link: bool,
    ) -> Card {
        // Discord rejects messages with duplicate custom ids.
        let buttons = labels.iter().enumerate().map(|(index, label)| Button::new(&format!("b{index}"), label, ButtonStyle::Plain)).collect();
        Card {
            status, text: body.map(Shown::own), fields, footer, buttons,
            cluster: cluster.map(|name| ClusterBadge { name, production: true }),
            code: code.map(Code::diff),
            table: Some(Table { header: vec!["a".into(), "b".into()], rows, links: vec![] }),
            steps: steps.into_iter().map(|text| StepLine { state: StepLineState::Working, text }).collect(),
            link: has_link.then(|| "/requests/1".into()),
            subject: Some(SubjectId::new()),
            digest: Some("07".repeat(32)),
            ..Card::titled(Tone::Urgent, title)
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    #[test]
    fn every_card_is_within_discords_limits(card in card()) {
        let message = message(&card, &|path| format!("https://petrel.example{path}"));
        let embed = &message["embeds"][0];
        let size = |value: &Value| length(value.as_str().unwrap_or_default());
        let fields = embed["fields"].as_array().cloned().unwrap_or_default();
        let whole = size(&embed["title"]) + size(&embed["description"]) + size(&embed["author"]["name"]) + size(&embed["footer"]["text"])
            + fields.iter().map(|field| size(&field["name"]) + size(&field["value"])).sum::<usize>();
        prop_assert!(whole <= 6_000, "{whole}");
        prop_assert!(size(&embed["title"]) <= 256 && size(&embed["description"]) <= 4_096);
        prop_assert!(size(&embed["author"]["name"]) <= 256 && size(&embed["footer"]["text"]) <= 2_048);
        prop_assert!(fields.len() <= 25);
        for field in &fields {
            let filled = |value: &Value| !value.as_str().unwrap_or_default().trim().is_empty();
            prop_assert!(filled(&field["name"]) && filled(&field["value"]), "{field}");
            prop_assert!(size(&field["name"]) <= 256 && size(&field["value"]) <= 1_024);
        }
        prop_assert!(embed["author"]["name"].is_null() || embed["author"]["name"].as_str().unwrap().ends_with("PRODUCTION"));
        let rows = message["components"].as_array().unwrap();
        let buttons: Vec<&Value> = rows.iter().flat_map(|row| row["components"].as_array().unwrap()).collect();
        prop_assert!(rows.len() <= 5 && rows.len() + buttons.len() <= 40);
        prop_assert!(rows.iter().all(|row| (1..=5).contains(&row["components"].as_array().unwrap().len())));
        for button in buttons {
            prop_assert!((1..=80).contains(&size(&button["label"])) && size(&button["custom_id"]) <= 100, "{button}");
        }
        prop_assert_eq!(&message["allowed_mentions"], &serde_json::json!({ "parse": [] }));
        prop_assert!(message.get("content").is_none());
    }
}

#[test]
fn the_text_version_contains_the_whole_card_and_pings_nobody() {
    let mut card = awaiting();
    card.text = Some(Shown::own("@everyone <@1> ".to_string() + &"long ".repeat(1_000)));
    let message = plain_text(&card, &|path| format!("https://petrel.example{path}"));
    let said = message["embeds"][0]["description"].as_str().unwrap();
    assert!(length(said) <= 4_096 && said.contains("scale Deployment checkout to 6"), "{said}");
    assert!(
        said.ends_with("\nhttps://petrel.example/requests/01999999-aaaa-7bbb-8ccc-ddddeeeeffff"),
        "{said}"
    );
    assert!(!said.contains(" <@1>") && !said.contains(" @everyone"), "{said}");
    assert_eq!(message["allowed_mentions"], json!({ "parse": [] }));
}

#[test]
fn a_command_that_is_too_long_for_a_button_is_shown_as_text() {
    let command = format!("restart deploy/{}", "a".repeat(90));
    let buttons = vec![app::commands::grammar::send_with_reason(command.clone())];
    let message = message(&Card { buttons, ..Card::titled(Tone::Bad, "Needs a reason") }, &str::to_string);
    let description = message["embeds"][0]["description"].as_str().unwrap();
    assert!(description.contains(&format!("{command} --why")), "{description}");
}

#[test]
fn the_end_of_a_long_error_stays_visible() {
    let card = Card::titled(Tone::Bad, format!("{}so type `approve 1f`", "long ".repeat(60)));
    let message = message(&card, &str::to_string);
    let description = message["embeds"][0]["description"].as_str().expect("a description");
    assert!(description.ends_with("so type “approve 1f”"), "{description}");
}
