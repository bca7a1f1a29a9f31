"""Boosted trees and linear models that a study has fitted."""
