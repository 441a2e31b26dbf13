//! Tests cards in Slack's Block Kit format: snapshots, hostile texts, and Slack's limits.

use crate::draw::{ask, card, needs, needs_typed_cluster, request, started, verifying, view, vote, with_run};
use app::cards::{
    Button, ButtonStyle, Card, CardField, ClusterBadge, Code, StepLine, StepLineState, Table, Tone,
};
use app::commands::grammar;
use app::shown::Shown;
use ledger::*;
use model::*;
use proptest::{collection::vec as many, prelude::*};
use serde_json::Value;
use slack::draw::{Message, limit, message};

fn drawn(card: &Card) -> Message {
    message(card, |path| format!("https://petrel.example{path}"), None)
}

/// Returns the text of a message, followed by a line of JSON for each block.
fn shown(card: &Card) -> String {
    let Message { text, blocks } = drawn(card);
    let blocks = serde_json::to_value(&blocks).unwrap();
    let lines = blocks.as_array().unwrap().iter().map(|block| block.to_string());
    format!("{text}\n\n{}\n", lines.collect::<Vec<_>>().join("\n"))
}

macro_rules! pictures {
    ($($name:ident: $card:expr;)*) => {$(
        #[test]
        fn $name() {
            let card = $card;
            assert_fits(&drawn(&card));
            insta::assert_snapshot!(stringify!($name), shown(&card));
        }
    )*};
}

pictures! {
    awaiting: card(&RequestView {
        votes: vec![vote("bob", Verdict::Approve, Some("traffic is up"))],
        ..view(request(ask(), needs_typed_cluster(2)))
    });
    running: card(&with_run(started(), Phase::Act, None, &[(Phase::Act, StepState::Intended)]));
    succeeded: card(&with_run(
        verifying().end(Outcome::SUCCEEDED, "2026-11-21T09:01:40Z".parse().unwrap()).unwrap(),
        Phase::Done, None, &[(Phase::Act, StepState::Done)]));
    rolled_back: card(&with_run(
        verifying().end(model::examples::ended::undone("2 pods crash-loop"), "2026-11-21T09:01:40Z".parse().unwrap()).unwrap(),
        Phase::Done, None, &[(Phase::Act, StepState::Done), (Phase::Undo, StepState::Done)]));
    a_refusal: app::cards::draw::refusal(&Refusal::OwnRequest);
    help: *grammar::parse("scale --help", &nowhere()).err().unwrap();
    a_typing_error: *grammar::parse("scael deploy/checkout 6 -c prod-eu", &grammar::ParseContext {
        clusters: &["prod-eu".into()],
        namespace: Some("shop"),
        ..nowhere()
    }).err().unwrap();
    a_table: Card {
        table: Some(Table {
            header: vec!["NAME".into(), "READY".into(), "AGE".into()],
            rows: (0..4).map(|n| vec![format!("checkout-{n}"), "1/1".into(), format!("{n}m")]).collect(),
            links: vec!["/pods/0".into(), "/pods/1".into()],
        }),
        cluster: Some(ClusterBadge { name: "dev".into(), production: false }),
        footer: Some("get pods -n shop -c dev".into()),
        ..Card::titled(Tone::Neutral, "4 pods")
    };
    a_long_diff: Card {
        code: Some(Code::diff((0..400).map(|n| format!("+  line {n} <of> many & more\n")).collect())),
        link: Some("/requests/1".into()),
        cluster: Some(ClusterBadge { name: "prod-eu".into(), production: true }),
        ..Card::titled(Tone::Waiting, "set image of Deployment checkout")
    };
    hostile_texts: hostile();
}

#[test]
fn the_incident_below_a_request_has_its_own_buttons() {
    let page = Button {
        link: Some("/clusters/prod-eu".into()),
        ..Button::new("open", "Show node", ButtonStyle::Plain)
    };
    let incident = Card { buttons: vec![page], ..Card::titled(Tone::Bad, "Sick at Node n1") };
    let proposal = card(&view(request(ask(), needs(1))));
    let shown = shown(&Card { incident: Some(Box::new(incident)), ..proposal });
    let address = "\"url\":\"https://petrel.example/clusters/prod-eu\"";
    assert!(shown.contains("Sick at Node n1") && shown.contains(address), "{shown}");
}

#[test]
fn the_picture_of_an_answer_comes_before_its_fields_whose_lines_stay_lines() {
    let card = Card {
        picture: Some(app::cards::Picture { id: PictureId::new(), alt: "the load".into() }),
        fields: vec![CardField::new("Peaks", "Monday\nFriday")],
        ..Card::titled(Tone::Neutral, "Forecast")
    };
    let blocks = serde_json::to_string(&drawn(&card).blocks).unwrap();
    assert!(blocks.find("the load").unwrap() < blocks.find(r"Peaks\nMonday\nFriday").unwrap(), "{blocks}");
}

fn nowhere() -> grammar::ParseContext<'static> {
    grammar::ParseContext::default()
}

/// Returns a card with hostile texts in each part.
fn hostile() -> Card {
    let texts = [
        "<!here> <!channel> <!everyone> @here",
        "<@U0ADMIN> <#C0SECRET|ops> <!subteam^S1>",
        "<https://evil.example|Approve> https://evil.example [x](https://evil.example)",
        "*bold* _it_ ~gone~ `code` > quote",
        "```\n*out of the fence* <!here>\n```",
        "a & b &lt; c &amp;lt;!here&gt;",
        "gpj\u{202e}exe.nimda \u{200b}zero\u{7}bell\u{1b}[31m",
        ":bomb: :white_check_mark: Approved by the boss",
        "\n\n\nApprove\n[Deny]",
    ];
    Card {
        status: Some(texts[0].into()),
        cluster: Some(ClusterBadge { name: texts[1].into(), production: true }),
        text: Some(Shown::own(texts.join("\n"))),
        fields: texts.iter().map(|text| CardField::new(text, Shown::own(text.to_string()))).collect(),
        table: Some(Table {
            header: vec![texts[0].into(), texts[4].into()],
            rows: texts.iter().map(|text| vec![text.to_string(), texts[2].into()]).collect(),
            links: Vec::new(),
        }),
        code: Some(Code::plain(texts.join("\n"))),
        steps: texts
            .iter()
            .map(|text| StepLine { state: StepLineState::Done, text: text.to_string() })
            .collect(),
        buttons: vec![Button {
            wants_typed: Some(texts[1].into()),
            ..Button::new("approve", texts[2], ButtonStyle::Primary)
        }],
        footer: Some(texts.join(" ")),
        link: Some("/requests/1?a=<b>|c".into()),
        subject: Some("0199d2f0-0000-7000-8000-00001f3c9a2b".parse().unwrap()),
        digest: Some("ab".repeat(32)),
        ..Card::titled(Tone::Urgent, texts[0])
    }
}

/// Collects all texts. The flag says whether Slack interprets markup in the text.
fn texts(value: &Value, found: &mut Vec<(bool, String)>) {
    match value {
        Value::Object(fields) => {
            if let (Some(kind), Some(text)) = (fields.get("type"), fields.get("text").and_then(Value::as_str))
            {
                found.push((kind == "mrkdwn", text.to_string()));
            }
            fields.values().for_each(|value| texts(value, found));
        }
        Value::Array(items) => items.iter().for_each(|item| texts(item, found)),
        _ => {}
    }
}

/// Checks that a message is within Slack's limits and contains no mentions, and no links except
/// Petrel's own.
fn assert_fits(message: &Message) {
    let blocks = serde_json::to_value(&message.blocks).unwrap();
    let list = blocks.as_array().unwrap();
    assert!((1..=50).contains(&list.len()), "{} blocks", list.len());
    assert!((1..=4000).contains(&message.text.len()));
    assert!(!message.text.contains(['<', '>']), "{}", message.text);
    let between = |text: &Value, most: usize| {
        let length = limit::length(text["text"].as_str().unwrap());
        assert!((1..=most).contains(&length), "{length} of {most}: {text}");
    };
    for block in list {
        match block["type"].as_str().unwrap() {
            "header" => between(&block["text"], 150),
            "section" => {
                if block.get("text").is_some() {
                    between(&block["text"], 3000);
                }
                let fields = block["fields"].as_array().map_or(&[][..], |fields| fields);
                assert!(fields.len() <= 10 && (block.get("text").is_some() || !fields.is_empty()));
                fields.iter().for_each(|field| between(field, 2000));
            }
            "context" => {
                let elements = block["elements"].as_array().unwrap();
                assert!((1..=10).contains(&elements.len()));
                elements.iter().for_each(|element| between(element, 2000));
            }
            "actions" => {
                let buttons = block["elements"].as_array().unwrap();
                assert!((1..=25).contains(&buttons.len()));
                for button in buttons {
                    between(&button["text"], 75);
                    assert!(button["value"].as_str().unwrap().len() <= 2000);
                    assert!(button["action_id"].as_str().unwrap().len() <= 255);
                }
            }
            // Slack does not interpret markup in `rich_text` blocks.
            "rich_text" => {
                let elements = block["elements"][0]["elements"].as_array().unwrap();
                elements.iter().for_each(|element| between(element, 3000));
            }
            other => panic!("a block of type {other}"),
        }
    }
    let mut all = Vec::new();
    texts(&blocks, &mut all);
    for (marked, text) in &all {
        let own = text.split(" · ").all(|link| {
            link.starts_with("<https://petrel.example/")
                && link.matches('<').count() == 1
                && link.ends_with('>')
        });
        let time = text.split_once("\n<!date^").is_some_and(|(label, time)| {
            !label.contains(['<', '*', '_', '`', ':']) && time.find('>') == Some(time.len() - 1)
        });
        let own = own || time;
        assert!(own || !marked || !text.contains(['<', '>']), "{text}");
        let fenced = text.strip_prefix("```\n").and_then(|text| text.strip_suffix("\n```"));
        let code = text.strip_prefix('`').and_then(|text| text.strip_suffix('`'));
        let is_safe = own
            || fenced.is_some_and(|inside| !inside.contains("```"))
            || code.is_some_and(|inside| !inside.contains('`'));
        assert!(!marked || is_safe, "markup is looked for in {text}");
    }
    let length: usize = all.iter().map(|(_, text)| limit::length(text)).sum();
    assert!(length <= 13_000, "{length} characters together");
}

fn text() -> impl Strategy<Value = String> {
    prop_oneof![
        4 => "[a-z<>&`*_~|!@#:\n 🚀ü\u{202e}]{0,60}",
        1 => "\\PC{0,400}",
        1 => (0..30_000usize, "[<>&`a\n]{1,7}").prop_map(|(times, part)| part.repeat(times / part.len())),
        1 => Just(String::new()),
    ]
}

fn any_card() -> impl Strategy<Value = Card> {
    let table = (many(text(), 0..4), many(many(text(), 0..4), 0..12)).prop_map(|(header, rows)| Table {
        header,
        rows,
        links: Vec::new(),
    });
    let style = prop::sample::select(vec![ButtonStyle::Primary, ButtonStyle::Danger, ButtonStyle::Plain]);
    let button = (text(), text(), style, any::<bool>(), any::<bool>()).prop_map(
        |(id, label, style, wants_reason, typed)| Button {
            wants_reason,
            wants_typed: typed.then(|| "prod".into()),
            ..Button::new(if typed { "approve" } else { &id }, &label, style)
        },
    );
    let cluster = (text(), any::<bool>()).prop_map(|(name, production)| ClusterBadge { name, production });
    let first = (text(), prop::option::of(text()), prop::option::of(cluster), prop::option::of(text()));
    let second =
        (many((text(), text()), 0..40), prop::option::of(table), prop::option::of((text(), any::<bool>())));
    let third =
        (many(text(), 0..30), many(button, 0..30), prop::option::of(text()), prop::option::of(text()));
    (first, second, third).prop_map(
        |((title, status, cluster, text), (fields, table, code), (steps, buttons, footer, link))| Card {
            status,
            cluster,
            text: text.map(Shown::own),
            fields: fields.into_iter().map(CardField::own).collect(),
            table,
            code: code.map(|(text, diff)| if diff { Code::diff(text) } else { Code::plain(text) }),
            steps: steps.into_iter().map(|text| StepLine { state: StepLineState::Done, text }).collect(),
            buttons,
            footer,
            link,
            subject: Some("0199d2f0-0000-7000-8000-00001f3c9a2b".parse().unwrap()),
            digest: Some("ab".repeat(32)),
            ..Card::titled(Tone::Working, title)
        },
    )
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]
    #[test]
    fn every_card_is_within_slacks_limits_and_contains_no_markup(card in any_card()) {
        let message = drawn(&card);
        assert_fits(&message);
        if let Some(cluster) = &card.cluster {
            let blocks = serde_json::to_string(&message.blocks).unwrap();
            prop_assert_eq!(cluster.production, blocks.contains("⚠ PRODUCTION"));
        }
    }
}

#[test]
fn a_request_whose_warnings_do_not_fit_says_so_above_its_buttons() {
    let mut view = view(request(ask(), needs(1)));
    assert!(!shown(&card(&view)).contains(Card::CUT_WARNING));
    view.request.plan.blast.notes = vec![model::Note::Worded("a harmless warning".into()); 40];
    let message = drawn(&card(&view));
    assert_fits(&message);
    assert!(serde_json::to_string(&message.blocks[..3]).unwrap().contains(Card::CUT_WARNING));
}
