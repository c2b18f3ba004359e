//! The two forms of an action: its fields, and the confirmation below its preview. No I/O.

use super::{Action, Plan, SCOPE, setting_fields};
use crate::console::page_elements::{Tone, notice};
use crate::console::settings::Setting;
use crate::request::Params;
use maud::{Html, html};

/// How a value is entered.
#[derive(Clone, Copy, Debug)]
pub(in crate::console) enum Control {
    /// It comes with the link to the action.
    Given,
    /// One line, with a placeholder.
    Line(&'static str),
    /// Several lines, with a placeholder.
    Lines(&'static str),
    /// One of these values. The first is the default.
    Choice(&'static [&'static str]),
    /// A field for each setting of a topic.
    Settings,
    /// It is asked for with the confirmation, so that no page ever contains it.
    Password,
}

/// The name of a parameter, its label and its control.
#[derive(Clone, Copy, Debug)]
pub(in crate::console) struct Field(pub &'static str, pub &'static str, pub Control);

/// Returns true if the user has something to enter before the preview.
pub(super) fn has_inputs(action: &Action) -> bool {
    action.fields.iter().any(|Field(.., control)| !matches!(control, Control::Given | Control::Password))
}

/// `current` has the settings of the topic that the action changes.
pub(super) fn fields(action: &Action, values: &Params, current: &[Setting]) -> Html {
    html! {
        form.stacked method="post" action=(action.address(&[])) {
            @for Field(name, label, control) in action.fields {
                @let value = values.get(name).unwrap_or_default();
                @match control {
                    Control::Given => label { (label) input name=(name) value=(value) readonly; },
                    Control::Line(hint) => label { (label) input name=(name) value=(value) placeholder=(hint) spellcheck="false" autocapitalize="none"; },
                    // Browsers drop the first line break of a text area.
                    Control::Lines(hint) => label { (label) textarea name=(name) rows="6" placeholder=(hint) spellcheck="false" { @if !value.is_empty() { "\n" (value) } } },
                    Control::Choice(choices) => label {
                        (label)
                        select name=(name) { @for choice in *choices { option selected[*choice == value] { (choice) } } }
                    },
                    Control::Settings => { h2 { (label) } (setting_fields::fields(values, current)) },
                    Control::Password => {},
                }
            }
            p { button.primary name="step" value="preview" { "Preview" } }
        }
    }
}

/// Shows what an action will do. Its button sends exactly the values of this preview.
pub(super) fn preview(action: &Action, values: &Params, plan: &Plan) -> Html {
    html! {
        h2 { "What will happen" }
        (plan.effect)
        @if let Some(loss) = &plan.loss { (notice(Tone::Bad, &loss.what)) }
        (plan.command.section())
        form.stacked method="post" action=(action.address(&[])) {
            @for Field(name, label, control) in action.fields {
                @if let Control::Password = control {
                    label { (label) input type="password" name=(name) autocomplete="new-password" required; }
                } @else if let Control::Settings = control {
                    @for (name, value) in setting_fields::entered(values) { input type="hidden" name=(name) value=(value); }
                } @else { input type="hidden" name=(name) value=(values.get(name).unwrap_or_default()); }
            }
            @if let Some(scope) = &plan.scope { input type="hidden" name=(SCOPE) value=(scope); }
            @if let Some(loss) = &plan.loss {
                label { span { "To confirm, type " strong.wrap { (loss.word) } } input name="confirm" autocomplete="off" autocapitalize="none" required; }
            }
            p.links {
                button.(if plan.loss.is_some() { "danger" } else { "primary" }) name="step" value="apply" { (action.title) }
                @if has_inputs(action) { button name="step" value="edit" formnovalidate { "Edit" } }
            }
        }
    }
}
